// SPDX-License-Identifier: Apache-2.0

//go:build linux

package saml

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/simplesaml"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// startPostOnly starts a provider whose metadata has only HTTP-POST. It checks the agent's signatures.
func startPostOnly(t *testing.T) (p *simplesaml.Provider, gateway, yaml string) {
	gateway = fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	p, yaml = startSAMLWith(t, simplesaml.Options{PostOnly: true,
		Agents: []simplesaml.Agent{simplesaml.Registration("https://"+gateway, "staff")},
		Users:  map[string]simplesaml.Attributes{"alice": {"displayName": {"Alice"}, "groups": {"dba", "staff"}}}}, nil)
	resp := kit.Must(http.Get(p.Issuer))(t)
	defer resp.Body.Close()
	if metadata, err := io.ReadAll(resp.Body); err != nil || strings.Contains(string(metadata), "HTTP-Redirect") {
		t.Fatalf("%v: %s", err, metadata)
	}
	return p, gateway, yaml
}

func TestSAMLProviderWithOnlyPOST(t *testing.T) {
	t.Parallel()
	p, gateway, yaml := startPostOnly(t)
	agent := harness.Start(t, harness.Config{Gateway: gateway, Extra: yaml,
		Services: fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n", peers.StartEcho(t))})
	alice := sso.SignedIn(t, agent, "alice")
	kit.Check(t, p.SignOut(t.Context(), alice.Browser))
	if r := alice.Curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "the identity provider terminated it") {
		t.Errorf("status: %+v", r)
	}
	alice.MustLogin(t)
	link := sso.LogoutLink.FindString(alice.Curfew(t, "logout", "--provider", "--no-browser").Stdout)
	page, err := alice.Browser.Walk(t.Context(), link, nil)
	if err != nil || !strings.Contains(page.Body, "signed out of Curfew and your identity provider") {
		t.Errorf("%v, %+v", err, page)
	}
}

// A real browser obeys the content security policy, and posts the request without a click.
func TestSAMLWithOnlyPOSTInChromium(t *testing.T) {
	t.Parallel()
	_, gateway, yaml := startPostOnly(t)
	testSAMLInChromium(t, gateway, yaml)
}

// Odd names stay exact in rules, on other nodes, on the disk, in locks and in the audit trail.
func TestOddGroupsInACluster(t *testing.T) {
	t.Parallel()
	long := "CN=x" + strings.Repeat(",OU=Regional Unit", 100)
	odd := []string{"Sales\u00a0EMEA", "営業\u3000一課", long, "ops\u00a0", "two\nlines"}
	network := harness.NewNetwork(t, 2)
	gateway := fmt.Sprintf("https://%s:%d", network.Addr(0), harness.GatewayPort)
	_, yaml := startSAMLWith(t, simplesaml.Options{Agents: []simplesaml.Agent{simplesaml.Registration(gateway, "staff")},
		Users: map[string]simplesaml.Attributes{"alice": {"groups": append([]string{""}, odd...)}}}, network.Hosts[0])
	c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Net: network, URL: gateway, Extra: yaml,
		Allow: `sets.contains(identity.groups, ["Sales\u00a0EMEA", "営業\u3000一課", "` + long + `"])` +
			` && !("ops" in identity.groups)`})
	first, second := c.Nodes[0], c.Nodes[1]
	alice := sso.NewUser(t, first.Agent, "alice")
	var s api.Session
	if r := alice.Login(t, "-o", "json"); json.Unmarshal([]byte(r.Stdout), &s) != nil {
		t.Fatalf("login: %+v", r)
	}
	if _, err := second.TryEcho(t, alice.Credentials(t)); err != nil {
		t.Fatalf("the rule does not match on another node: %v", err)
	}
	c.RestartAll(t)
	got, err := first.Control.Session(t.Context(), s.ID.String())
	if err != nil || !slices.Equal(got.Identity.Groups, odd) {
		t.Errorf("after a restart: %q, %v", got.Identity.Groups, err)
	}
	shown := first.MustCurfew(t, "sessions", "show", s.ID.String()).Stdout
	if !strings.Contains(shown, `Sales\u00a0EMEA`) || strings.Contains(shown, "two\nlines") {
		t.Errorf("the terminal shows:\n%s", shown)
	}
	first.MustCurfew(t, "lock", "--group", odd[0], "--reason", "test", "--wait", harness.Timeout.String())
	if got, err := first.Control.Session(t.Context(), s.ID.String()); err != nil || got.Ended == nil {
		t.Errorf("after a lock on the group: %+v, %v", got.Ended, err)
	}
	if trail := first.Curfew(t, "audit", "-o", "json").Stdout; !strings.Contains(trail, odd[0]) {
		t.Errorf("the audit trail does not name the group:\n%s", trail)
	}
}
