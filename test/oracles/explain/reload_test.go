// SPDX-License-Identifier: Apache-2.0

//go:build linux

package explain

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// startWithConnection returns an agent at which alice is connected to db, and that service without its last brace.
func startWithConnection(t *testing.T) (_ *harness.Agent, _ link, service string) {
	service = fmt.Sprintf(`  - {name: db, upstream: %s, allow: '"dba" in identity.groups'`, peers.StartEcho(t))
	a := harness.Start(t, harness.Config{Services: service + "}"})

	_, creds := a.CreateSession(t, "alice", time.Hour, "--group", "dba")
	l := dial(t, a, creds, "db", "127.0.0.1")
	if !l.works(t) {
		t.Fatal("no connection")
	}
	return a, l, service
}

func waitForRecord(t *testing.T, a *harness.Agent, text string) {
	t.Helper()
	harness.WaitText(t, text, func() string { return a.MustCurfew(t, "audit", "-o", "json").Stdout })
}

func TestTypoInARule(t *testing.T) {
	t.Parallel()
	a, l, service := startWithConnection(t)
	expect(t, reload(t, a, "--dry-run"), 0, "would close: nothing", "of 1 signed-in user: no one")

	a.Configure(t, harness.Config{Services: service + ", protokol: tcp}"})
	expect(t, reload(t, a, "--dry-run"), 1, `did you mean "protocol"?`)

	a.Configure(t, harness.Config{Services: strings.Replace(service, "dba", "bda", 1) + "}"})
	expect(t, reload(t, a, "--dry-run"), 0, "changed: services\nwould close: 1 connection\n", l.LocalAddr().String())
	if trail := a.MustCurfew(t, "audit").Stdout; !l.works(t) || strings.Contains(trail, "changed") {
		t.Errorf("the dry run had an effect:\n%s", trail)
	}

	expect(t, reload(t, a), 0, "changed: services\nclosed: 1 connection\n", l.LocalAddr().String())
	waitForRecord(t, a, "the reload terminated 1 connection (db: alice)")
	expect(t, a.Curfew(t, "audit"), 0, "changed")
	probe.MustBeCut(t, l)
}

func TestDryRunNamesPeopleWithoutConnections(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	config := func(rule string) harness.Config {
		return harness.Config{Services: fmt.Sprintf("  - {name: db, upstream: '127.0.0.1:1', allow: '%s'}", rule)}
	}
	a := harness.Start(t, config(`"dba" in identity.groups`))
	expect(t, reload(t, a, "--dry-run"), 0, "not checked, because no one is signed in")

	a.CreateSession(t, "alice", time.Hour, "--group", "dba")
	a.CreateSession(t, "bob", time.Hour)
	a.Configure(t, config(`session.method == "control" && !("dba" in identity.groups)`))
	expect(t, reload(t, a, "--dry-run"), 0, "would close: nothing", "loses   alice\n", "gains   bob\n")

	a.Configure(t, config(`ip(source).isLoopback()`))
	expect(t, reload(t, a, "--dry-run"), 0, "may lose  alice\n", "may gain  bob\n", "depends on the address")
}

func TestSlowEngineDoesNotHoldUpAReload(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	a, l, service := startWithConnection(t)

	e := startEngine(t)
	answer := make(chan struct{})
	release := sync.OnceFunc(func() { close(answer) })
	t.Cleanup(release)
	e.use(func(question) any { <-answer; return false })

	a.Configure(t, harness.Config{Services: service + fmt.Sprintf(", opa: {url: '%s', timeout: 10s}}", e.url)})
	expect(t, reload(t, a), 0, "not known yet: 1 connection")

	release()
	waitForRecord(t, a, "in total, the reload terminated 1 connection (db: alice)")
	if l.works(t) {
		t.Error("the connection goes on")
	}
}

func TestTypoInTheURLOfAnEngine(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	upstream := peers.StartEcho(t)
	config := func(url string) harness.Config {
		return harness.Config{Services: fmt.Sprintf(`
  - {name: db, upstream: %[1]s, allow: true, opa: {url: '%[2]s', timeout: 1s, revalidate: {grace: 5m}}}
  - {name: unused, upstream: %[1]s, allow: true, opa: {url: '%[2]s', timeout: 1s}}
`, upstream, url)}
	}

	a := harness.Start(t, config(startEngine(t).url))
	_, creds := a.CreateSession(t, "alice", time.Hour)
	if !dial(t, a, creds, "db", "127.0.0.1").works(t) {
		t.Fatal("no connection")
	}
	a.Configure(t, config(startEngine(t).url))
	expect(t, reload(t, a, "--dry-run"), 0, "would close: nothing")

	a.Configure(t, config(fmt.Sprintf("http://127.0.0.1:%d/v1/data/allow", peers.FreePort(t))))
	want := []string{"not known yet: 1 connection", "closes after the 5m0s grace period", "connection refused",
		"db refuses new connections", "unused refuses new connections"}
	expect(t, reload(t, a, "--dry-run"), 3, want...)
	expect(t, reload(t, a), 0, want...)
	waitForRecord(t, a, "missing responses from the policy engine for db and 1 more")
}

func TestConnectionsOfAnOldProcess(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	a, l, service := startWithConnection(t)
	a.Upgrade(t)

	a.Configure(t, harness.Config{Services: strings.Replace(service, "name: db", "name: renamed", 1) + "}"})
	expect(t, reload(t, a, "--dry-run"), 0, "would close: 1 connection", "the service has no policy")

	a.Configure(t, harness.Config{Services: service + "}", Extra: "limits: {old_process_age: 1s}"})
	harness.Eventually(t, "the old process to be too old", func() error {
		if cuts := reloadCuts(t, a, "--dry-run"); cuts.Connections != 1 {
			return fmt.Errorf("%+v", cuts)
		}
		return nil
	})
	if !l.works(t) {
		t.Error("a dry run has cut the connection")
	}

	expect(t, reload(t, a), 0, "closed: 1 connection", "reached limits.old_process_age")
	probe.MustEnd(t, l)
}

func TestRemovedProvider(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	provider := oidc.Start(t, sso.ProviderOptions(gateway))
	config := harness.Config{Gateway: gateway,
		Services: fmt.Sprintf("  - {name: echo, upstream: %s, allow: true}", peers.StartEcho(t)),
		Extra: fmt.Sprintf("providers: [{name: corp, issuer: %q, client_id: curfew, client_secret_file: %s}]\n"+
			"admins: [{allow: true, roles: [view]}]", provider.Issuer, sso.SecretFile(t, "s3cret"))}
	a := harness.Start(t, config)

	u := sso.SignedIn(t, a, "alice")
	open := kit.Must(u.DialService(t, "echo", "before"))(t)
	expect(t, u.Curfew(t, "explain", "echo", "--subject", "alice", "--agent", gateway), 0, "alice can connect")
	expect(t, reload(t, a, "--dry-run"), 0, "would close: nothing")

	for _, config.Extra = range []string{strings.Replace(config.Extra, "name: corp", "name: renamed", 1), ""} {
		a.Configure(t, config)
		expect(t, reload(t, a, "--dry-run"), 0, "would close: 1 connection, 1 session", "loses   alice")
	}
	kit.Check(t, probe.Exchange(open, "after the dry runs"))

	expect(t, reload(t, a), 0, "closed: 1 connection, 1 session", "its provider was removed")
	if !probe.IsCut(t, open) {
		t.Error("the connection goes on")
	}
}
