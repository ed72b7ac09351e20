// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/ssh/logins"
	"github.com/curfew-proxy/curfew/internal/ssh/reaper"
)

// newLoginTracker makes the part that ends what people have started through SSH.
func (p *proxyProcess) newLoginTracker() *logins.Tracker {
	return logins.New(logins.Config{
		Table: p.table, Clock: p.clock, Log: p.log, Keeper: reaper.NewClient(p.initial.Run),
		Policies: func() map[string]logins.Policy { return p.config.Load().processPolicies },
		Informed: func() bool { return p.cluster.Ready() == nil },
		Ended:    p.audit.ProcessesEnded,
	})
}

// processPolicies translates the setting "processes" for package logins.
func processPolicies(c *config.Config) map[string]logins.Policy {
	policies := map[string]logins.Policy{}
	for _, s := range c.Services {
		if s.Processes != "" {
			policies[s.Key()] = logins.Policy{WithSession: s.Processes == config.EndWithSession, SpareShared: s.SpareShared,
				Optional: s.ProcessesByDefault}
		}
	}
	return policies
}

// recordKeep is control.Config.Keep.
func (p *sessionParts) recordKeep(ctx context.Context, req api.KeepRequest, by api.Caller) error {
	owner, service := p.logins.Owner(ctx, req.Login)
	return p.audit.Kept(owner, service, req, by)
}
