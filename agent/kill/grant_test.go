// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
)

// startWithGrant starts a member that knows one grant of alice. It passes no cutoffs on.
func startWithGrant(t *testing.T, f *fanout.Fanout, id string) *Executor {
	clock := hostclock.Clock{}
	ends := new(terminator.Terminator)
	ends.Statements = statements.New(statements.Config{})

	x := newTest(Config{Fanout: f, Clock: clock, Recorder: revocations{}, Terminator: ends,
		Table: must(session.NewTable(session.TableConfig{Clock: clock})),
	})

	g := session.TimedGrant{ID: id, Name: "prod", User: session.Identity{Issuer: "sso", Subject: "alice"},
		Given: session.End{Reason: "granted", At: clock.Wall()}, Until: clock.Wall().Add(time.Hour)}
	if err := x.raise(g.Cutoff(x.Table.Origin(), clock.Boot(), nil)); err != nil {
		t.Fatal(err)
	}
	return x
}

func TestRevocationHearsOfAnExtensionAtAnotherMember(t *testing.T) {
	for req, wantOver := range map[api.RevokeRequest]bool{{ID: "first"}: true, {Who: "alice", Name: "prod"}: false} {
		var cluster fanouttest.Cluster
		x := startWithGrant(t, cluster.Add("1", "gw1"), "first")
		startWithGrant(t, cluster.Add("2", "gw2"), "second")

		res := x.Revoke(t.Context(), x.Table.Grants(), req, api.Caller{})
		v := res.Result.Verdict
		if v.Over != wantOver || v.Failed() == wantOver || len(res.Remaining) != 1 || res.Remaining[0].ID != "second" {
			t.Fatalf("%s: %+v, and %+v remain", req.Command(), *v, res.Remaining)
		}
		if !wantOver && v.Problems[0].Hint != "run the revocation again: curfew revoke --issuer sso alice prod" {
			t.Errorf("the hint is: %s", v.Problems[0].Hint)
		}
	}
}
