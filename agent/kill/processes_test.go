// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/agent/kill/logins"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestProcessesOfEachNodeReachTheVerdict(t *testing.T) {
	stored := func(name string) api.KilledNode {
		return api.KilledNode{ID: name, Name: name, State: api.KillAcknowledged, Verified: true}
	}
	stopped := func(name string) api.KilledNode {
		return api.KilledNode{ID: name, Name: name, State: api.KillPassed, Stopped: true}
	}
	all := []api.KilledNode{stored("here"), stored("there"), stopped("off"), stopped("gateway")}

	for name, c := range map[string]struct {
		there  api.ProcessCounts
		listed []api.KilledNode
		want   []api.ProblemKind
	}{
		"ended":    {api.ProcessCounts{Ended: 2}, all, []api.ProblemKind{api.ProblemProcessesUnseen}},
		"left":     {api.ProcessCounts{Left: 1}, all, []api.ProblemKind{api.ProblemProcessLeft, api.ProblemProcessesUnseen}},
		"lost":     {api.ProcessCounts{Lost: 1}, all, []api.ProblemKind{api.ProblemProcessLost, api.ProblemProcessesUnseen}},
		"no look":  {api.ProcessCounts{Error: "x"}, all, []api.ProblemKind{api.ProblemProcessLeft, api.ProblemProcessesUnseen}},
		"no match": {api.ProcessCounts{}, nil, []api.ProblemKind{api.ProblemProcessesUnseen}},
	} {
		t.Run(name, func(t *testing.T) {
			tracking := roster.Tracking{Nodes: []roster.Member{{ID: "off"}, {ID: "there"}}, Untracked: []string{"jump"}}
			x := newTest(Config{
				Fanout: fanout.Alone("", "here"), Members: &fakeMembers{all: all},
				Agent: &fakeAgent{tracking: tracking},
			})
			r := &run{Executor: x, Kind: Kill, End: session.End{Reason: session.ReasonKilled}}
			r.result = api.KillResult{Verified: true, Nodes: slices.Clone(c.listed)}

			report := logins.Report{ProcessCounts: c.there, List: make([]api.Process, c.there.Ended)}
			r.addAnswers(answers{"here": {}, "there": {from: roster.Member{ID: "there", Name: "there"}, Processes: report}})

			verdict := api.Judge(r.Params, r.result)
			var kinds []api.ProblemKind
			for _, p := range verdict.Problems {
				kinds = append(kinds, p.Kind)
			}
			if !slices.Equal(kinds, c.want) || verdict.Failed() != (len(c.want) > 1) {
				t.Errorf("%+v", verdict)
			}

			elsewhere := func(p api.Process) bool { return p.Node != "there" }
			res := r.result
			if len(res.ProcessList) != c.there.Ended || slices.ContainsFunc(res.ProcessList, elsewhere) ||
				res.Matched() != (c.there.Total() > 0) || !slices.Equal(res.Untracked, []string{"jump"}) {
				t.Errorf("%+v", res)
			}
		})
	}
}

func TestWhichKillsMeanTheLoginsOfAnEndedSession(t *testing.T) {
	clock := hostclock.Clock{}
	table, err := session.NewTable(session.TableConfig{Clock: clock})
	if err != nil {
		t.Fatal(err)
	}
	ann := session.Identity{Issuer: "idp", Subject: "u1", UserName: "ann", Groups: []string{"ops"}}
	today, err := table.Create(session.Session{Identity: ann, Key: session.Key{1}}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	yesterday := session.Session{ID: session.NewID(), Identity: ann, Ended: &session.End{Reason: session.ReasonIdle}}

	x := newTest(Config{Table: table, Clock: clock, Fanout: fanout.Alone("", "here")})
	for req, want := range map[api.KillRequest]bool{
		{Subject: "ann"}: true, {Group: "ops"}: true, {All: true}: true, {Session: today.ID.String()}: true,
		{Subject: "bob"}: false, {Service: "ssh"}: false, {Node: "here"}: false,
		{Session: today.ID.String(), Subject: "bob"}:                      false,
		{Where: `connections.exists(c, now - c.opened > duration("8h"))`}: false,
	} {
		q := question{Request: req}
		if req.Session != "" {
			q.ByID = []session.ID{today.ID}
		}
		if got := x.loginsOf(q)(&yesterday, "ssh"); got != want {
			t.Errorf("%+v: %v", req, got)
		}
	}
}

func TestKillCountsWhateverItsAdministratorIsCalled(t *testing.T) {
	clock := hostclock.Clock{}
	for _, name := range []string{"ann", session.ByRestore, session.ByConfiguration, session.ByJournal} {
		table, err := session.NewTable(session.TableConfig{Clock: clock})
		if err != nil {
			t.Fatal(err)
		}
		s, err := table.Create(session.Session{Identity: session.Identity{Subject: "bob"}, Key: session.Key{1}}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}

		kill := Request{Kind: Kill, By: api.Caller{Name: name}, Params: api.KillRequest{Subject: "bob"}, Proof: None}
		res := newTest(Config{Table: table, Clock: clock}).Do(t.Context(), kill)
		if s, _ = table.Latest(s.ID); res.Err != nil || !s.Ended.IsKill() {
			t.Errorf("by %s: %+v, %v", name, s.Ended, res.Err)
		}
	}
}
