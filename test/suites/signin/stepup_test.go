// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// A service can require a recent authentication. Without one it refuses the user with a hint. After the required sign-in it accepts the user,
// and the connections of the old session continue.
func TestStepUp(t *testing.T) {
	t.Parallel()
	d := sso.Deploy(t, fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n  - {name: vault, upstream: %[1]q, allow: 'true', require: {max_age: 15m}}\n", peers.StartEcho(t)),
		", device: true", "sessions: {reauthenticate: []}\n") // the provider is then not asked for auth_time
	cfg, agent := d.Config, d.Agent
	u := sso.SignedIn(t, agent, "alice")
	if r := u.Curfew(t, "status"); r.Code != 0 || !strings.Contains(r.Stdout, "curfew login --service vault") {
		t.Errorf("status: %+v", r)
	}
	if r := u.Curfew(t, "connect", "vault", "--", "true"); r.Code != 1 || !strings.Contains(r.Stderr, "hint: run `curfew login --service vault`") {
		t.Errorf("connect: %+v", r)
	}
	// Some clients connect without asking for the requirements first. The gateway refuses them.
	if _, err := u.DialService(t, "vault", "ping"); !probe.IsEnd(t, err) {
		t.Error("the service accepts a connection without a recent authentication")
	}
	agent.WaitLog(t, "step-up-required")
	open := kit.Must(u.DialService(t, "echo", "before"))(t)
	if r := u.Login(t, "--service", "vault"); r.Code != 0 || !strings.Contains(r.Stderr, "vault requires you to sign in again") {
		t.Fatalf("login for the service: %+v", r)
	}
	if err := probe.Exchange(open, "after"); err != nil {
		t.Errorf("a connection of the old session: %v", err)
	}
	vault, err := u.DialService(t, "vault", "ping")
	if err != nil {
		t.Errorf("a connection after the sign-in: %v", err)
	}
	if r := u.Curfew(t, "status"); r.Code != 0 || !strings.Contains(r.Stdout, "curfew connect vault") {
		t.Errorf("status after the sign-in: %+v", r)
	}
	// New requirements apply to live connections, too.
	cfg.Services = strings.ReplaceAll(cfg.Services, "max_age: 15m", "acr: [mfa]")
	agent.Configure(t, cfg)
	harness.Signal(t, agent.EnforcerPID(), syscall.SIGHUP)
	probe.MustEnd(t, vault)
	if err := probe.Exchange(open, "still"); err != nil {
		t.Errorf("a service without requirements: %v", err)
	}
	agent.WaitLog(t, "policy no longer allows a connection")
	agent.WaitLog(t, "not one of mfa")
}
