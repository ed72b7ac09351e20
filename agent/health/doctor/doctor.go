// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package doctor is the agent's side of "curfew doctor". It tests files, servers, accounts, and sign-ins from inside
// the sandbox, without creating sessions or changing settings.
package doctor

import (
	"context"
	"net"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz/sshaccounts"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/gateway/fleet"
	"github.com/curfew-proxy/curfew/agent/gateway/hub"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
)

// Relay is a *proxy.Proxy.
type Relay interface {
	DialUpstream(ctx context.Context, service string) (net.Conn, error)
	TryTLS(ctx context.Context, service string) (*proxy.TLSTrial, error)
	TryAccount(ctx context.Context, service, account string, user *session.Session) (remedy string, err error)
}

// Config is what a Doctor needs.
type Config struct {
	Settings *settings.Live
	Hub      *hub.Hub
	Fleet    *fleet.Fleet
	SSH      *sshaccounts.Issuer
	// Relay needs the Doctor itself, through the operators' API. Set it before the first check.
	Relay Relay
}

// Doctor tries what the configuration names. It is safe for concurrent use.
type Doctor struct{ Config }

// New returns a Doctor.
func New(c Config) *Doctor { return &Doctor{c} }

// Checks implements server.Node.
func (d *Doctor) Checks(ctx context.Context) []api.Check {
	accounts := make(chan []api.Check)
	go func() { accounts <- d.checkAccounts(ctx) }()

	c := d.Settings.Load()
	checks := append(checksOf(c.Config, c.SandboxPaths()), d.connectorChecks()...)
	return append(runChecks(ctx, checks), <-accounts...)
}
