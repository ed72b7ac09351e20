// SPDX-License-Identifier: Apache-2.0

package top

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// lockingAgent is an agent with locks.
type lockingAgent struct {
	*agent
	locks []api.Lock
}

func (a *lockingAgent) Locks(context.Context) ([]api.Lock, error) { return slices.Clone(a.locks), nil }

func (a *lockingAgent) Unlock(_ context.Context, req api.UnlockRequest) (api.UnlockResult, error) {
	a.locks = slices.DeleteFunc(a.locks, func(l api.Lock) bool { return l.ID == req.ID })
	return api.UnlockResult{}, nil
}

func TestLocks(t *testing.T) {
	a := &lockingAgent{newAgent(), []api.Lock{{ID: "a", Subject: "ffox", Reason: "stolen\x1b[2J", Created: time.Now()},
		{ID: "b", Group: "dba"}}}
	s := newScreen(t, a.agent, false)
	s.Agent = a
	s.press("k", "ctrl+l")
	if len(a.killed) != 1 || !a.killed[0].Lock {
		t.Errorf("ctrl+l: %+v", a.killed)
	}
	s.press("5")
	s.check(t, "the list", "ffox", "group dba", "when lifted", "u unlock")
	s.press("down", "u")
	s.check(t, "the question", "Lift the lock on group dba?")
	if s.press("enter"); len(a.locks) != 2 {
		t.Error("enter lifts a lock")
	}
	if s.press("u", "ctrl+u"); len(a.locks) != 1 || a.locks[0].ID != "a" {
		t.Errorf("ctrl+u leaves %+v", a.locks)
	}
	s.ReadOnly = true
	if s.press("u", "ctrl+u"); len(a.locks) != 1 {
		t.Error("a read-only view lifts a lock")
	}
}
