// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"net"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/internal/check/doctor"
	"github.com/curfew-proxy/curfew/agent/internal/members/catalog"
	"github.com/curfew-proxy/curfew/agent/sandbox"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/proxy"
)

// Finding is the result of a test of this host.
type Finding struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail,omitempty"`
	Hint   string `json:"hint,omitempty"`
	// Untested is as in api.Check. Without OK, it means that this process may not run the test.
	Untested bool `json:"untested,omitempty"`
}

// Slow reports whether the test has run out of time, so that the host may have the feature all the same.
func (f Finding) Slow() bool { return bpf.ProbeItem{Hint: f.Hint}.Slow() }

// Examine tests the layers of enforcement and the sandbox on this host. canStart reports whether an agent would start. Do not call it in
// an agent, because it moves the process between cgroups.
func Examine() (findings []Finding, canStart bool) {
	for _, item := range bpf.Probe() {
		findings = append(findings, Finding{Name: item.Name, OK: item.OK, Detail: item.Detail, Hint: item.Hint,
			Untested: item.Denied})
		canStart = canStart || item.Name == "gate" && item.OK
	}
	confined := Finding{Name: "sandbox", OK: true}
	var err error
	if confined.Detail, err = sandbox.Examine(); err != nil {
		confined.OK, confined.Detail = false, err.Error()
		confined.Hint = "boot with landlock in the list of the kernel's parameter lsm="
	}
	return append(findings, confined), canStart
}

// newDoctor makes the part that tries files and servers for "curfew doctor".
func (p *proxyProcess) newDoctor() *doctor.Doctor {
	return doctor.New(doctor.Config{
		Settings: func() *config.Config { return p.config.Load().Config }, Paths: sandboxPaths,
		Password: func(path string) string { return p.config.Load().Password(path) },
		Hub:      p.hub, Connectors: func() []catalog.Connector { return *p.fleet.connectors.Load() },
		DialUpstream: func(ctx context.Context, service string) (net.Conn, error) {
			return p.proxy.DialUpstream(ctx, service)
		},
		TryTLS: func(ctx context.Context, service string) (*proxy.TLSTrial, error) {
			return p.proxy.TryTLS(ctx, service)
		},
		TryAccount: func(ctx context.Context, service, account string, user *session.Session) (string, error) {
			return p.proxy.TryAccount(ctx, service, account, user)
		},
		TrySSH: func(ctx context.Context, s *config.Service, account string, user *session.Session) (string, error) {
			return p.sshAccounts.try(ctx, p.proxy, s, account, user)
		},
	})
}

// newTrials makes the part that tries sign-ins for "curfew doctor".
func (p *proxyProcess) newTrials() *doctor.Trials {
	return &doctor.Trials{
		Settings: func() *config.Config { return p.config.Load().Config }, Clock: p.clock,
		SignIn: p.signIn, Registry: p.registry, Authorizer: p.authorizer, SCIM: p.scim,
		RefreshHint: p.revalidation.hint, CatalogFor: p.fleet.CatalogFor,
		HasSender: func(issuer string) bool { return p.config.Load().hasSender(issuer) },
	}
}
