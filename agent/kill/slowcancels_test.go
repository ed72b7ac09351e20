// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
)

// slowServer answers for a member whose cancel succeeds at a time.
func slowServer(done time.Time) fanout.Handler[question, answer] {
	return func(ctx context.Context, _ roster.ID, _ question) (a answer, _ error) {
		select {
		case <-ctx.Done():
		case <-time.After(time.Until(done)):
			a.Cancelled = 1
		case <-time.After(990 * time.Millisecond):
			a.add(api.RunningStatement{})
			a.Cancelling = true
		}
		return a, ctx.Err()
	}
}

func TestAnOrderWaitsForCancelsWithinItsOwnTime(t *testing.T) {
	const second = time.Second
	for name, tt := range map[string]struct {
		request      api.KillRequest
		cancel, took time.Duration
		mayRun       int
	}{
		"far":                   {api.KillRequest{}, 3 * second, 3 * second, 0},
		"too slow":              {api.KillRequest{}, time.Hour, askTimeout, 1},
		"longer than a request": {api.KillRequest{Timeout: api.Seconds(30 * second)}, 20 * second, 20 * second, 0},
		"a dry run":             {api.KillRequest{DryRun: true}, 3 * second, second, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			var cluster fanouttest.Cluster
			r := run{Executor: newTest(Config{Fanout: cluster.Add("0", "gw"), Clock: runningClock{}}),
				Params: tt.request}

			began := time.Now()
			askAboutOrder.Handle(cluster.Add("1", "db"), slowServer(began.Add(tt.cancel)))

			r.began = r.Clock.Boot()
			all := answers{}
			r.stopStatements(t.Context(), all)

			took := time.Since(began).Round(second)
			if a := all["1"]; a.silent || a.MayRun != tt.mayRun || a.Cancelled != 1-tt.mayRun || took != tt.took {
				t.Errorf("%s: after %v: %+v", name, took, a)
			}
			if reported := r.result.Took.Duration().Round(second); reported != took {
				t.Errorf("%s: the report says %v", name, reported)
			}
		})
	}
}

type runningClock struct{ wallClock }

func (runningClock) Boot() session.Instant { return session.Instant(time.Now().UnixNano()) }

func TestAStatementCountsOnceIfItsNodeStopsDuringTheWait(t *testing.T) {
	left := api.RunningStatement{Connection: 7, Until: time.Now().Add(time.Hour)}
	x := newTest(Config{Clock: wallClock{}, Table: new(session.Table),
		Members: stoppedMember("db", encodeLeftovers([]api.RunningStatement{left}, nil))})

	var last answer
	last.add(left)
	all := answers{"db": last}
	x.answerForStopped(question{Request: api.KillRequest{Connection: 7}}, all)
	if got := all["db"].MayRun; got != 1 {
		t.Errorf("%d statements may run", got)
	}
}
