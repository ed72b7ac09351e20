// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package sso has what the suites for single sign-on share: an agent with a real provider, users with the curfew program,
// and tabs of a real Chromium or Firefox.
package sso

import (
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/chromium"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// Deployment is an agent whose users alice and bob sign in at a provider.
type Deployment struct {
	Agent    *harness.Agent
	Config   harness.Config // of the agent
	Provider *oidc.Provider
	Options  oidc.Options // of the provider
}

// Deploy starts a provider and then an agent, which so finds the provider at once. provider is more YAML for the agent's provider. extra is
// top-level YAML, in which ISSUER stands for the provider's issuer URL.
func Deploy(t testing.TB, services, provider, extra string) *Deployment {
	t.Helper()
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	d := &Deployment{Options: ProviderOptions(gateway)}
	d.Options.Port = peers.FreePort(t)
	d.Provider = oidc.Start(t, d.Options)
	d.Config = harness.Config{Gateway: gateway, Services: services, Extra: ProviderYAML(t, d.Provider.Issuer, provider, extra)}
	d.Agent = harness.Start(t, d.Config)
	return d
}

// MustAudit waits until curfew audit prints a record of an action that matches a regular expression.
func MustAudit(t testing.TB, agent *harness.Agent, action, want string) {
	t.Helper()
	harness.Eventually(t, "a record like "+want, func() error {
		if text := agent.MustCurfew(t, "audit", "--action", action).Stdout; !regexp.MustCompile(want).MatchString(text) {
			return fmt.Errorf("found only\n%s", text)
		}
		return nil
	})
}

// ProviderOptions returns the options of a provider for the agent at a gateway.
func ProviderOptions(gateway string) oidc.Options {
	agent := "https://" + gateway
	client := oidc.WebClient("curfew", "s3cret", agent+"/callback/corp").WithBackChannel(agent + "/backchannel-logout/corp").WithDevice()
	client["post_logout_redirect_uris"] = []string{agent + "/signed-out/corp"}
	return oidc.Options{Clients: []oidc.Client{client}, Users: map[string]oidc.Claims{
		"alice": {"name": "Alice", "groups": []string{"dba"}}, "bob": {"name": "Bob", "groups": []string{"dba"}},
		"carol": {"name": "Carol C.", "email": "carol@example.com", "groups": []string{"security"}},
		"dave":  {"name": "Dave D.", "groups": []string{"support"}},
		"erin":  {"name": "Erin E."}}}
}

// ProviderYAML returns the agent's configuration for a provider.
func ProviderYAML(t testing.TB, issuer, provider, extra string) string {
	t.Helper()
	return fmt.Sprintf("providers:\n  - {name: corp, issuer: '%s', client_id: curfew, client_secret_file: %s%s}\n%s",
		issuer, SecretFile(t, "s3cret"), provider, strings.ReplaceAll(extra, "ISSUER", issuer))
}

// SecretFile writes a secret to a file and returns its path.
func SecretFile(t testing.TB, secret string) string {
	t.Helper()
	return kit.TempFile(t, "secret", secret)
}

// Reconfigure changes a text in the top-level YAML of the agent, and reloads it.
func (d *Deployment) Reconfigure(t *testing.T, old, text string) {
	t.Helper()
	d.Config.Extra = strings.Replace(d.Config.Extra, old, text, 1)
	d.Agent.Configure(t, d.Config)
	d.Agent.Reload(t)
}

// WaitForText waits until the output of a command has a text.
func WaitForText(t *testing.T, want string, run func() harness.Result) {
	t.Helper()
	harness.WaitText(t, want, func() string {
		r := run()
		return r.Stdout + r.Stderr
	})
}

// OnlySession returns the live session.
func (d *Deployment) OnlySession(t *testing.T) api.SessionInfo {
	t.Helper()
	list, err := d.Agent.Control.Sessions(t.Context(), "", false)
	if err != nil || len(list) != 1 {
		t.Fatalf("sessions: %+v, %v", list, err)
	}
	return list[0]
}

// Site returns the URL of a page of the application NAME.curfew.test.
func (d *Deployment) Site(name, path string) string {
	_, port, _ := net.SplitHostPort(d.Agent.Gateway)
	return "https://" + name + ".curfew.test:" + port + path
}

// Browser starts a Chromium that trusts the agent.
func (d *Deployment) Browser(t *testing.T) *Tab {
	t.Helper()
	return LaunchChromium(t, chromium.SPKI(t, d.Agent.Gateway, d.Agent.Roots(t)))
}

// WebService returns the YAML of the web application NAME.curfew.test. More has further keys.
func WebService(name, upstream, more string) string {
	return fmt.Sprintf("  - {name: %s, protocol: http, host: %[1]s.curfew.test, upstream: %q, allow: 'true'%s}\n",
		name, upstream, more)
}
