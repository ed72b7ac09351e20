// SPDX-License-Identifier: Apache-2.0

package fanout_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

func outcomeOf[A any](r fanout.Reply[A]) string {
	switch {
	case r.Stopped():
		return "stopped"
	case r.TooOld():
		return "too old"
	case r.Silent():
		return "silent"
	}
	return fmt.Sprint(r.Answer)
}

func TestEachMemberYieldsExactlyOneReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		question := fanout.Question[int, int]{Topic: "double", Timeout: time.Second, Check: func(n int) error {
			if n < 0 {
				return errors.New("negative")
			}
			return nil
		}}
		double := func(_ context.Context, _ roster.ID, n int) (int, error) { return 2 * n, nil }

		var c fanouttest.Cluster
		self := c.Add("self", "gw") // all have one name
		question.Handle(self, double)
		for _, id := range []roster.ID{"running", "upgrading", "stopped", "down", "cut off"} {
			question.Handle(c.Add(id, "gw"), double)
		}
		c.SetState("self", roster.Stopped)
		c.SetState("upgrading", roster.Suspect)
		c.SetState("stopped", roster.Stopped)
		c.SetState("down", roster.Down)
		c.SetError("cut off", errors.New("no route"))
		c.Add("older", "gw")
		question.Handle(c.Add("stolen", "gw"), func(context.Context, roster.ID, int) (int, error) { return -1, nil })
		question.Handle(c.Add("hanging", "gw"), func(ctx context.Context, _ roster.ID, _ int) (int, error) {
			<-ctx.Done()
			return 0, ctx.Err()
		})
		fanout.Raw{Topic: "double"}.Handle(c.Add("mute", "gw"), func(context.Context, roster.ID, []byte) ([]byte, error) {
			return nil, nil
		})

		got := map[roster.ID]string{}
		for r := range question.Ask(t.Context(), self, self.Members.All(), 21) {
			got[r.ID] += outcomeOf(r)
		}
		want := map[roster.ID]string{"self": "42", "running": "42", "upgrading": "42", "stopped": "stopped",
			"older": "too old", "down": "silent", "cut off": "silent", "stolen": "silent", "hanging": "silent", "mute": "silent"}
		if !maps.Equal(got, want) {
			t.Errorf("the replies are %v, want %v", got, want)
		}
	})
}

func TestLeavingTheLoopEndsTheOtherQuestions(t *testing.T) {
	var ended atomic.Bool
	ask := func(ctx context.Context, m roster.Member) (fanout.Nothing, error) {
		if m.ID == "slow" {
			<-ctx.Done()
			ended.Store(true)
		}
		return fanout.Nothing{}, nil
	}

	for range fanout.Each(t.Context(), []roster.Member{{ID: "slow"}, {ID: "fast"}}, ask) {
		break
	}
	if !ended.Load() {
		t.Error("a question has outlived the loop")
	}
}

func TestLongAnswerIsShortened(t *testing.T) {
	question := fanout.Question[fanout.Nothing, []string]{Topic: "lines",
		Shorten: func(lines *[]string) bool { return listing.DropQuarter(lines) > 0 }}

	var c fanouttest.Cluster
	self := c.Add("self", "gw1")
	question.Handle(c.Add("other", "gw2"), func(context.Context, roster.ID, fanout.Nothing) ([]string, error) {
		return slices.Repeat([]string{strings.Repeat("x", fanout.MaxAnswer/10)}, 16), nil
	})

	if lines, err := question.AskOne(t.Context(), self, "other", fanout.Nothing{}); err != nil || len(lines) != 9 {
		t.Errorf("%d lines: %v", len(lines), err)
	}
}

type recorder struct{ requests []string }

func (r *recorder) Ask(_ context.Context, _ string, request []byte) ([]byte, error) {
	r.requests = append(r.requests, string(request))
	return nil, nil
}

// All releases read these bytes.
func TestRequestsKeepTheirFormat(t *testing.T) {
	var sent recorder
	f := fanout.Alone("self", "gw1")
	f.Connect(&sent)

	other := []roster.Member{{ID: "other", State: roster.Alive}}
	fanout.Question[fanout.Nothing, fanout.Nothing]{Kind: fanout.KindStatus}.Tell(t.Context(), f, other, fanout.Nothing{})
	fanout.Raw{Kind: fanout.KindOrder}.Tell(t.Context(), f, other, []byte("bytes"))
	fanout.Question[[]int, fanout.Nothing]{Topic: "drill"}.Tell(t.Context(), f, other, []int{1})

	if want := []string{"\x02", "\x12bytes", "\x14drill\n[1]"}; !slices.Equal(sent.requests, want) {
		t.Errorf("the requests are %q, want %q", sent.requests, want)
	}
}
