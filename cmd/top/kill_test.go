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
	return api.KillResult{}, &api.Error{Message: "a restart may undo it", Kill: &res}
}

func TestAKillThatIsNotStoredHasEndedTheSession(t *testing.T) {
	a := newAgent()
	s := newScreen(t, a, false)
	s.Agent = fullAgent{a}

	s.press("k", "ctrl+k")
	s.expect(t, "alice: ended, but NOT OVER: a restart may undo it")
}

func TestKillOfOneConnection(t *testing.T) {
	a := newAgent()
	s := newScreen(t, a, false)
	s.press("2", "down")
	s.expect(t, "k end connection")

	s.press("k", "ctrl+l")
	s.expect(t, "End the connection of bob to redis?")

	s.press("x", "ctrl+k")
	if want := (api.KillRequest{Connection: 1, Node: "gw-1", Reason: "x"}); len(a.killed) != 1 || a.killed[0] != want {
		t.Errorf("killed %+v", a.killed)
	}
}
