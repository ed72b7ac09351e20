// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package fakekill has what a kill.Executor needs, for tests of the parts that give orders.
package fakekill

import (
	"cmp"
	"context"
	"errors"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/agent/kill/logins"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakesettings"
)

// Executor returns a real Executor. Fields that c lacks are those of a node without a cluster, services and connections.
func Executor(c kill.Config) *kill.Executor {
	c.Settings = cmp.Or(c.Settings, fakesettings.Of(config.Config{}))
	c.Fanout = cmp.Or(c.Fanout, fanout.Alone("", ""))
	c.Members = cmp.Or[kill.Members](c.Members, Alone{})
	c.Recorder = cmp.Or[kill.Recorder](c.Recorder, NoRecords{})
	c.Agent = cmp.Or[kill.Agent](c.Agent, Agent{})
	c.Terminator = cmp.Or(c.Terminator, terminator.New(terminator.Config{Table: c.Table, Clock: c.Clock}))
	c.Logins = cmp.Or(c.Logins, logins.New(logins.Config{Table: c.Table, Clock: c.Clock,
		Policies: func() map[string]logins.Policy { return nil }}))
	return kill.New(c)
}

// Alone is the kill.Members of a node without a cluster. Embed it to replace methods.
type Alone struct{ *cluster.Node }

// Agent is a kill.Agent with an empty catalog.
type Agent struct{}

func (Agent) Catalog() kill.Catalog         { return &catalog.Catalog{} }
func (Agent) HasConnector(string) bool      { return false }
func (Agent) ReviewGrants(session.Identity) {}
func (Agent) InHurry() bool                 { return false }

// NoRecords is a kill.Recorder.
type NoRecords struct{}

func (NoRecords) Killed(api.KillRequest, api.KillResult, api.Caller, error) error        { return nil }
func (NoRecords) Ordered(api.KillRequest, api.KillResult, api.Caller, session.End)       {}
func (NoRecords) LockOrdered(string, api.Lock, api.KillResult, api.Caller, string) error { return nil }
func (NoRecords) Removed(api.Caller, string, api.Verdict)                                {}
func (NoRecords) Revoked(api.RevokeResult, api.Caller, string) error                     { return nil }
func (NoRecords) Judged(kill.Kind, bool)                                                 {}

// Doer is a kill.Doer without a table, for tests that only watch what is ordered.
type Doer struct {
	EndMatching func(context.Context, session.Match, session.End) (int, error)
	EndSession  func(context.Context, session.ID, session.End) error
}

// Do implements kill.Doer.
func (d Doer) Do(ctx context.Context, o kill.Request) (res kill.Result) {
	if !o.Session.IsZero() {
		res.Err = d.EndSession(ctx, o.Session, o.End)
	}
	for _, who := range o.Who {
		ended, err := d.EndMatching(ctx, who, o.End)
		res.EndedHere += ended
		res.Err = errors.Join(res.Err, err)
	}

	if res.Err == nil && o.Proof == kill.Await {
		res.Verified = true
		res.Verdict = new(api.Judge(o.Params, res.KillResult))
	}
	return res
}
