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
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// A reload corrects a wrong client secret, and users can sign in. Another reload removes the provider, and their connections end. Other
// reloads keep connections.
func TestProviderIsReloaded(t *testing.T) {
	t.Parallel()
	secret := sso.SecretFile(t, "wrong")
	write := func(text string) {
		t.Helper()
		kit.WriteFile(t, secret, text)
	}
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	provider := oidc.Start(t, sso.ProviderOptions(gateway))
	cfg := harness.Config{
		Gateway:  gateway,
		Services: fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n", peers.StartEcho(t)),
		Extra:    fmt.Sprintf("providers:\n  - {name: corp, issuer: %q, client_id: curfew, client_secret_file: %s}\n", provider.Issuer, secret),
	}
	agent := harness.Start(t, cfg)
	u := sso.NewUser(t, agent, "alice")
	harness.Eventually(t, "the wrong secret to be noticed", func() error {
		if r := u.Login(t); r.Code == 0 || !strings.Contains(r.Stderr, "invalid_client") {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	write("s3cret")
	harness.Signal(t, agent.EnforcerPID(), syscall.SIGHUP)
	agent.WaitLog(t, "configuration reloaded")
	u.MustLogin(t)
	open := kit.Must(u.DialService(t, "echo", "before"))(t)
	write("other")
	harness.Signal(t, agent.EnforcerPID(), syscall.SIGHUP)
	harness.Eventually(t, "the reload", func() error {
		if n := strings.Count(agent.Log(), "configuration reloaded"); n != 2 {
			return fmt.Errorf("%d reloads in the log", n)
		}
		return nil
	})
	if err := probe.Exchange(open, "after"); err != nil {
		t.Errorf("a changed secret ended a connection: %v", err)
	}
	write("s3cret")
	cfg.Extra = ""
	agent.Configure(t, cfg)
	harness.Signal(t, agent.EnforcerPID(), syscall.SIGHUP)
	probe.MustEnd(t, open)
	if r := u.Curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "removed from the configuration") {
		t.Errorf("status: %+v", r)
	}
}
