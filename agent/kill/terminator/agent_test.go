// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// fakeAgent is all that a Terminator calls.
type fakeAgent struct {
	idle       time.Duration
	hasPeers   bool
	reports    chan<- Outcome // or nil
	statements session.Statements
}

// newTest returns a Terminator in a fakeAgent.
func newTest(c Config, a *fakeAgent) *Terminator {
	c.Cluster, c.Limits, c.Observer, c.GateOpen = a, a, a, func() bool { return false }
	return New(c)
}

func agentOf(t *Terminator) *fakeAgent { return t.Observer.(*fakeAgent) }

func (*fakeAgent) Admit(string) error                            { return nil }
func (a *fakeAgent) HasPeers() bool                              { return a.hasPeers }
func (*fakeAgent) ConnectionLimits(string) (time.Duration, bool) { return 0, false }
func (a *fakeAgent) IdleRules(string) (time.Duration, bool)      { return a.idle, false }

func (*fakeAgent) Cutting(*session.Connection, error)                                        {}
func (*fakeAgent) ConnectionClosed(*session.Connection, session.Reason, error, *session.End) {}
func (*fakeAgent) KilledLocally(api.KillRequest, api.KillResult, api.Caller, time.Time)      {}
func (a *fakeAgent) StatementsCut(_ *session.Connection, s session.Statements)               { a.statements = s }

func (a *fakeAgent) SessionEnded(o Outcome) {
	if a.reports != nil {
		a.reports <- o
	}
}
