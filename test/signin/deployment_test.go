// SPDX-License-Identifier: Apache-2.0

//go:build linux

package oidc_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// deployment is an agent whose users alice and bob sign in at a provider.
type deployment struct {
	agent    *harness.Agent
	config   harness.Config // of the agent
	provider *oidc.Provider
	options  oidc.Options // of the provider
}

// deploy starts a provider and then an agent, which so finds the provider at once. provider is more YAML for the agent's provider. extra is
// top-level YAML, in which ISSUER stands for the provider's issuer URL.
func deploy(t testing.TB, services, provider, extra string) *deployment {
	t.Helper()
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	d := &deployment{options: providerOptions(gateway)}
	d.options.Port = peers.FreePort(t)
	d.provider = oidc.Start(t, d.options)
	d.config = harness.Config{Gateway: gateway, Services: services, Extra: providerYAML(t, d.provider.Issuer, provider, extra)}
	if *pictures != "" {
		d.config.Name = "gw-1"
	}
	d.agent = harness.Start(t, d.config)
	return d
}

// providerOptions returns the options of a provider for the agent at a gateway.
func providerOptions(gateway string) oidc.Options {
	agent := "https://" + gateway
	client := oidc.WebClient("curfew", "s3cret", agent+"/callback/corp").WithBackChannel(agent + "/backchannel-logout/corp").WithDevice()
	client["post_logout_redirect_uris"] = []string{agent + "/signed-out/corp"}
	return oidc.Options{Clients: []oidc.Client{client}, Users: map[string]oidc.Claims{
		"alice": {"name": "Alice", "groups": []string{"dba"}}, "bob": {"name": "Bob", "groups": []string{"dba"}},
		"carol": {"name": "Carol C.", "email": "carol@example.com", "groups": []string{"security"}},
		"dave":  {"name": "Dave D.", "groups": []string{"support"}},
		"erin":  {"name": "Erin E."}}}
}

// providerYAML returns the agent's configuration for a provider.
func providerYAML(t testing.TB, issuer, provider, extra string) string {
	t.Helper()
	return fmt.Sprintf("providers:\n  - {name: corp, issuer: '%s', client_id: curfew, client_secret_file: %s%s}\n%s",
		issuer, secretFile(t, "s3cret"), provider, strings.ReplaceAll(extra, "ISSUER", issuer))
}

// secretFile writes a secret to a file and returns its path.
func secretFile(t testing.TB, secret string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
