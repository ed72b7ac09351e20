// SPDX-License-Identifier: Apache-2.0

package top

import (
	"context"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

// fullAgent ends sessions, and cannot store that.
type fullAgent struct{ *agent }

func (a fullAgent) Kill(ctx context.Context, req api.KillRequest) (api.KillResult, error) {
	res, err := a.agent.Kill(ctx, req)
	if req.DryRun {
		return res, err
	}

	res.Unstored = "no space left"
	res.Failure = "a restart may undo it"
	res.Verdict = new(api.Judge(req, res))
	return res, &api.Error{Code: api.CodeNotOver, Message: res.Failure, Verdict: res.Verdict}
}

func TestAKillThatIsNotStoredHasEndedTheSession(t *testing.T) {
	a := newAgent()
	s := newScreen(t, a, false)
	s.Agent = fullAgent{a}

	s.press("k", "ctrl+k")
	s.expect(t, "The kill is incomplete: a restart may undo it")
}

// busyAgent finds processes in each kill.
type busyAgent struct{ *agent }

func (a busyAgent) Kill(ctx context.Context, req api.KillRequest) (api.KillResult, error) {
	res, err := a.agent.Kill(ctx, req)
	res.DryRun = req.DryRun
	res.Processes.Ended = 40
	for _, program := range []string{"sleep", "sleep", "a\x1b[2J", "b", "c", "d", "e"} {
		res.ProcessList = append(res.ProcessList, api.Process{Program: program, UnixUser: "deploy"})
	}
	if req.DryRun {
		res.Untracked = []string{"bastion"}
	}
	return res, err
}

func TestKillListsProcesses(t *testing.T) {
	a := newAgent()
	s := newScreen(t, a, false)
	s.Agent = busyAgent{a}

	s.press("k")
	s.check(t, "the dialog", "processes: 40 would end", "sleep as deploy: 2", "a\uFFFD[2J as deploy: 1", "and 35 more",
		"may still be running: processes started", "through bastion", "esc: cancel")

	s.press("ctrl+k")
	s.expect(t, "and 40 processes ended")
}

func TestKillOfOneConnection(t *testing.T) {
	a := newAgent()
	s := newScreen(t, a, false)
	s.press("2", "down")
	s.expect(t, "k kill connection")

	s.press("k", "ctrl+l")
	s.expect(t, "Kill the connection from bob to redis?")

	s.press("x", "ctrl+k")
	if want := (api.KillRequest{Connection: 1, Node: "gw-1", Reason: "x"}); len(a.killed) != 1 || a.killed[0] != want {
		t.Errorf("killed %+v", a.killed)
	}
}
