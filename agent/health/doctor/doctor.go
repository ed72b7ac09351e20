// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package doctor is the agent's side of "curfew doctor". It tries files, servers, accounts and sign-ins from inside the
// sandbox. It creates no session, and changes no setting.
package doctor

import (
	"context"
	"net"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/agent/gateway/hub"
	"github.com/curfew-proxy/curfew/agent/host/sandbox"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
)

// Config is what a Doctor needs.
type Config struct {
	Settings func() *config.Config // of the moment
	// Paths returns the files that the proxy process opens under a configuration.
	Paths func(*config.Config) sandbox.Paths
	// Password returns the password or token that is in use, by the path of its file. It is empty if there is none.
	Password func(path string) string

	Hub *hub.Hub
	// Connectors returns the connectors that this node knows.
	Connectors func() []catalog.Connector

	// DialUpstream is proxy.Proxy.DialUpstream.
	DialUpstream func(ctx context.Context, service string) (net.Conn, error)
	// TryTLS is proxy.Proxy.TryTLS.
	TryTLS func(ctx context.Context, service string) (*proxy.TLSTrial, error)
	// TryAccount is proxy.Proxy.TryAccount. TrySSH does the same for the accounts of SSH services.
	TryAccount func(ctx context.Context, service, account string, user *session.Session) (remedy string, err error)
	TrySSH     func(ctx context.Context, s *config.Service, account string, user *session.Session) (remedy string, err error)
}

// Doctor tries what the configuration names. It is safe for concurrent use.
type Doctor struct{ Config }

// New returns a Doctor.
func New(c Config) *Doctor { return &Doctor{c} }

// Checks is control.Config.Checks.
func (d *Doctor) Checks(ctx context.Context) []api.Check {
	accounts := make(chan []api.Check)
	go func() { accounts <- d.checkAccounts(ctx) }()

	c := d.Settings()
	checks := append(checksOf(c, d.Paths(c)), d.connectorChecks()...)
	return append(runChecks(ctx, checks), <-accounts...)
}
