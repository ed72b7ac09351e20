// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/kill/logins"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakesettings"
)

// newTest is New with the defaults of a node without a cluster and services.
func newTest(c Config) *Executor {
	c.Settings = fakesettings.Of(config.Config{})
	c.Fanout = cmp.Or(c.Fanout, fanout.Alone("", ""))
	c.Members = cmp.Or[Members](c.Members, &fakeMembers{})
	c.Agent = cmp.Or[Agent](c.Agent, &fakeAgent{})
	c.Terminator = cmp.Or(c.Terminator, terminator.New(terminator.Config{Table: c.Table, Clock: c.Clock}))
	c.Logins = cmp.Or(c.Logins, logins.New(logins.Config{Table: c.Table, Clock: c.Clock,
		Policies: func() map[string]logins.Policy { return nil }}))
	return New(c)
}

// fakeMembers waits for no other node, unless it has a function for that.
type fakeMembers struct {
	*cluster.Node
	killed  func(context.Context) []api.KilledNode
	all     []api.KilledNode
	stopped map[roster.ID][]byte
}

func otherNodes(killed func(context.Context) []api.KilledNode) Members {
	return &fakeMembers{killed: killed}
}

func stoppedMember(id roster.ID, leftovers []byte) Members {
	return &fakeMembers{stopped: map[roster.ID][]byte{id: leftovers}}
}

func (m *fakeMembers) LeftoversOfStopped() map[roster.ID][]byte { return m.stopped }
func (m *fakeMembers) AllNodes(some []api.KilledNode) []api.KilledNode {
	return slices.Concat(some, m.all)
}

func (m *fakeMembers) KilledNodes(ctx context.Context, _ api.KillRequest, _ api.KillResult, _ session.Instant,
	_ []string) []api.KilledNode {
	if m.killed == nil {
		return nil
	}
	return m.killed(ctx)
}

// fakeAgent is also its own Catalog.
type fakeAgent struct {
	databases []roster.ID
	tracking  roster.Tracking
}

func (a *fakeAgent) Catalog() Catalog            { return a }
func (*fakeAgent) HasConnector(string) bool      { return false }
func (*fakeAgent) ReviewGrants(session.Identity) {}
func (*fakeAgent) InHurry() bool                 { return false }

func (a *fakeAgent) HasDatabases(id roster.ID) bool                      { return slices.Contains(a.databases, id) }
func (a *fakeAgent) Processes() roster.Tracking                          { return a.tracking }
func (a *fakeAgent) ProcessesFor(map[roster.ID][]string) roster.Tracking { return a.tracking }
func (*fakeAgent) ServedBy(string) []string                              { return nil }
func (*fakeAgent) TCPServices(roster.ID) []string                        { return nil }
func (*fakeAgent) LostServiceSince(time.Time) []roster.ID                { return nil }
func (*fakeAgent) ReadersOf(string) (all, ssh, clusters []string)        { return nil, nil, nil }
func (*fakeAgent) MayReadGrant(_, _, _ string) bool                      { return true }

// revocations is a Recorder for the revocations of grants.
type revocations struct{ Recorder }

func (revocations) Revoked(api.RevokeResult, api.Caller, string) error { return nil }
func (revocations) Judged(Kind, bool)                                  {}
