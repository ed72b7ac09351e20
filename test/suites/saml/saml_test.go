// SPDX-License-Identifier: Apache-2.0

//go:build linux

package saml

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/simplesaml"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// startSAML starts a SAML provider for the agent at a gateway, and returns it with the agent's configuration for it. The provider runs on this
// host, or on another one. Then agents get its metadata as a file, because not all of them can reach it.
func startSAML(t testing.TB, gateway string, host *network.Host, change func(*simplesaml.Agent)) (p *simplesaml.Provider, yaml string) {
	t.Helper()
	registered := simplesaml.Registration("https://"+gateway, "staff")
	if change != nil {
		change(&registered)
	}
	options := simplesaml.Options{Agents: []simplesaml.Agent{registered}, Users: map[string]simplesaml.Attributes{
		"alice": {"displayName": {"Alice"}, "groups": {"dba", "staff"}}, "bob": {"displayName": {"Bob"}, "groups": {"dba"}}}}
	return startSAMLWith(t, options, host)
}

// startSAMLWith is startSAML for a provider with other options.
func startSAMLWith(t testing.TB, options simplesaml.Options, host *network.Host) (p *simplesaml.Provider, yaml string) {
	t.Helper()
	if host != nil {
		options.On = host.Do
	}
	p = simplesaml.Start(t, options)
	dir := t.TempDir()
	certificate, key := simplesaml.KeyPair()
	files := map[string][]byte{"saml.crt": certificate, "saml.key": key}
	metadata := fmt.Sprintf("metadata: %q", p.Issuer)
	if host != nil {
		files["idp.xml"], metadata = fetchFrom(t, host, p.Issuer), "metadata_file: "+dir+"/idp.xml"
	}
	for name, content := range files {
		kit.Check(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	return p, fmt.Sprintf("providers:\n  - {name: staff, type: saml, issuer: %q, %s, certificate: %s/saml.crt, key: %s/saml.key}\n", p.Issuer, metadata, dir, dir)
}

// fetchFrom returns the page that a host has at a URL.
func fetchFrom(t testing.TB, host *network.Host, url string) []byte {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(_ context.Context, _, to string) (net.Conn, error) {
		return host.Dial("", to, harness.Timeout)
	}}}
	resp := kit.Must(client.Get(url))(t)
	defer resp.Body.Close()
	body := kit.Must(io.ReadAll(resp.Body))(t)
	return body
}

// A user of a SAML provider signs in, loses a running psql at the logout there, and signs out at both from here. The provider
// encrypts its answers, and sends logout requests as forms.
func TestSAMLProvider(t *testing.T) {
	t.Parallel()
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	p, yaml := startSAML(t, gateway, nil, func(a *simplesaml.Agent) { a.Encrypt, a.PostLogout = true, true })
	agent := harness.Start(t, harness.Config{Gateway: gateway, Extra: yaml,
		Services: fmt.Sprintf("  - {name: db, protocol: postgres, upstream: %q, allow: '\"staff\" in identity.groups'}\n", peers.Postgres(t))})
	alice := sso.SignedIn(t, agent, "alice")
	hers, began := alice.Psql(t), time.Now()
	kit.Check(t, p.SignOut(t.Context(), alice.Browser))
	hers.MustEnd(t)
	t.Logf("psql ended %v after the sign-out", hers.Ended.Sub(began).Round(time.Millisecond))
	if r := alice.Curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "the identity provider terminated it") {
		t.Errorf("status: %+v", r)
	}
	alice.MustLogin(t)
	r := alice.Curfew(t, "logout", "--provider", "--no-browser")
	link := sso.LogoutLink.FindString(r.Stdout)
	if r.Code != 0 || link == "" {
		t.Fatalf("logout: %+v", r)
	}
	page, err := alice.Browser.Walk(t.Context(), link, nil)
	if err != nil || page.Status != http.StatusOK || !strings.Contains(page.Body, "signed out of Curfew and your identity provider") {
		t.Fatalf("%v, %+v", err, page)
	}
	passwords := alice.Browser.Passwords
	if page, err = alice.Browser.Walk(t.Context(), p.URL+"/module.php/core/authenticate.php?as=users", nil); err != nil || alice.Browser.Passwords == passwords {
		t.Errorf("the provider still knows the browser: %v, %+v", err, page)
	}
}

// A user signs in twice with one password: on a laptop, and in a container there. Extending a session cuts nothing. A
// logout at the provider ends both, though SimpleSAMLphp reports only the newest.
func TestSAMLSingleSignOn(t *testing.T) {
	t.Parallel()
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	p, yaml := startSAML(t, gateway, nil, nil)
	agent := harness.Start(t, harness.Config{Gateway: gateway, Extra: yaml,
		Services: fmt.Sprintf("  - {name: db, protocol: postgres, upstream: %q, allow: 'true'}\n", peers.Postgres(t))})
	laptop, container := sso.NewUser(t, agent, "alice"), sso.NewUser(t, agent, "alice")
	laptop.MustLogin(t) // the first contact makes the browser
	browser := laptop.Browser
	laptop.KeepBrowser()
	container.Visit = laptop.Visit
	container.MustLogin(t)
	running := []*sso.Running{laptop.Psql(t), container.Psql(t)}
	if r := laptop.SignIn(t, "extend", "--no-browser"); r.Code != 0 || browser.Passwords != 2 {
		t.Errorf("extend: %+v; %d passwords entered", r, browser.Passwords)
	}
	for _, r := range running {
		r.MustRun(t)
	}
	kit.Check(t, p.SignOut(t.Context(), browser))
	for _, r := range running {
		r.MustEnd(t)
	}
}

// A logout at a SAML provider cuts a running psql at each node of a cluster. The browser reaches another node than the command.
func TestSAMLProviderInACluster(t *testing.T) {
	t.Parallel()
	network := harness.NewNetwork(t, 3)
	second := fmt.Sprintf("%s:%d", network.Addr(1), harness.GatewayPort)
	p, yaml := startSAML(t, second, network.Hosts[0], nil)
	var db string
	kit.Check(t, network.Hosts[0].Do(func() error { db = peers.PostgresAt(t, network.Addr(0)); return nil }))
	c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 3, Net: network, URL: "https://" + second, Extra: yaml,
		Services: fmt.Sprintf("  - {name: db, protocol: postgres, listen: ['0.0.0.0:5432'], upstream: %q, allow: 'true'}\n", db)})
	first := c.Nodes[0]
	alice := sso.SignedIn(t, first.Agent, "alice")
	if alice.Browser.Visited(second) == 0 || alice.Browser.Visited(first.Gateway) != 0 {
		t.Errorf("the browser visited the second node %d times, the first %d times", alice.Browser.Visited(second), alice.Browser.Visited(first.Gateway))
	}
	var queries []*sso.Running
	files := alice.Credentials(t)
	for _, n := range c.Nodes {
		to := fmt.Sprintf("host=%s port=5432 user=postgres sslmode=require sslcert=%s sslkey=%s", n.Addr, files.Cert, files.Key)
		psql := alice.Exec(t, peers.Find(t, "psql"), "-X", "-c", sso.LongQuery, to)
		queries = append(queries, alice.StartPsql(t, psql))
	}
	for _, q := range queries {
		q.MustRun(t)
	}
	began := time.Now()
	kit.Check(t, p.SignOut(t.Context(), alice.Browser))
	for i, q := range queries {
		q.MustEnd(t)
		t.Logf("psql through node %d ended %v after the sign-out: %s", i+1, q.Ended.Sub(began).Round(time.Millisecond), q.Result.Stderr)
	}
}

// A real browser signs in to a web application and to the dashboard, and ends a session there.
// It obeys SameSite, and sends no cookie with the form from the provider.
func TestSAMLInChromium(t *testing.T) {
	t.Parallel()
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	_, yaml := startSAML(t, gateway, nil, nil)
	testSAMLInChromium(t, gateway, yaml)
}

func testSAMLInChromium(t *testing.T, gateway, yaml string) {
	agent := harness.Start(t, harness.Config{Gateway: gateway, Extra: yaml + staffAreAdmins,
		Services: fmt.Sprintf("  - {name: notes, protocol: http, host: notes.curfew.test, upstream: %q, allow: '\"dba\" in identity.groups'}\n", sso.StartNotes(t).Addr)})
	u := sso.NewUser(t, agent, "alice")
	u.MustLogin(t) // stores the agent's certificate
	b := sso.LaunchChromium(t, u.SPKI(t))
	_, port, _ := net.SplitHostPort(gateway)
	b.Do(t, chromedp.Navigate("https://notes.curfew.test:"+port+"/page"),
		chromedp.SendKeys(chromedp.CSS("input[name=username]"), "alice"),
		chromedp.SendKeys(chromedp.CSS("input[name=password]"), "any\r"),
		chromedp.WaitVisible(chromedp.CSS("#live:not(:empty)")))
	b.Shows(t, "body", "Notes of Alice", "dba", "/page", "connected")
	victim, _ := agent.CreateSession(t, "mallory", time.Hour)
	b.Do(t, chromedp.Navigate("https://"+gateway+"/admin/")) // the provider knows the browser, and asks for no password
	b.PressInRow(t, "Kill the session for mallory")
	b.Do(t, chromedp.WaitVisible(chromedp.CSS("#kill-confirm:not(:disabled)")),
		chromedp.SendKeys(chromedp.CSS("#kill-reason"), "Contract ended"),
		chromedp.Click(chromedp.CSS("#kill-confirm")), chromedp.WaitVisible(chromedp.CSS(".result:not(.pending)")))
	if s, err := agent.Control.Session(t.Context(), victim.ID.String()); err != nil || s.Ended == nil || !strings.Contains(s.Ended.By, "alice") {
		t.Errorf("the session after the kill: %+v, %v", s.Ended, err)
	}
}
