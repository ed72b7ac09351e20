// SPDX-License-Identifier: Apache-2.0

//go:build linux

package explain

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// expect checks the exit code of a command, and that its output has some texts.
func expect(t *testing.T, r harness.Result, code int, texts ...string) {
	t.Helper()
	out := r.Stdout + r.Stderr
	t.Log("\n" + out)

	if r.Code != code {
		t.Errorf("exit code %d, want %d", r.Code, code)
	}
	for _, text := range texts {
		if !strings.Contains(out, text) {
			t.Errorf("the output lacks %q", text)
		}
	}
}

func TestQuestionsOfAnOfficer(t *testing.T) {
	t.Parallel()
	a := harness.Start(t, harness.Config{Services: fmt.Sprintf(`
  - {name: db, upstream: %[1]s, absolute_timeout: 30m, allow: '"dba" in identity.groups && ip(source).isLoopback()'}
  - {name: one, upstream: %[1]s, max_connections: 1, allow: true}
  - {name: wiki, upstream: %[1]s, protocol: http, host: wiki.localhost, allow: 'request.method == "GET"'}
`, peers.StartEcho(t))})
	_, alice := a.CreateSession(t, "alice", time.Hour, "--group", "dba")
	a.CreateSession(t, "bob", time.Hour, "--group", "staff")
	ask := func(args ...string) harness.Result { return a.Curfew(t, append([]string{"explain"}, args...)...) }

	expect(t, ask("db", "--subject", "bob"), 6, `"dba" in identity.groups   <-- denies access`, `identity.groups = ["staff"]`)
	expect(t, ask("db", "--subject", "alice"), 3, "it depends on the source address")
	if !dial(t, a, alice, "one", "127.0.0.7").works(t) {
		t.Fatal("no connection")
	}
	expect(t, ask("db", "--subject", "alice"), 0, "127.0.0.7 (assumed", "(the service's limit)\nlater:")
	expect(t, ask("db", "--subject", "alice", "--source", "10.1.2.3"), 6, "isLoopback()   <-- denies access")
	expect(t, ask("db", "--subject", "alice", "--at", "2h"), 3, "the session expires before that time")
	expect(t, ask("db"), 0, "alice", ": 1 other user")
	expect(t, ask("one", "--subject", "bob"), 6,
		"no     the service is below its connection limit (max_connections: 1)   <-- denies access")

	expect(t, ask("wiki", "--subject", "bob"), 0, "each request is evaluated separately")
	expect(t, ask("wiki", "--subject", "bob", "--request", "PUT /"), 6, `request.method = "PUT"`)
	expect(t, ask("db", "--request", "PUT /"), 1, "not a web application")
	expect(t, ask("bd"), 1, "did you mean: db")
	expect(t, ask("db", "--subject", "alcie"), 1, "did you mean: alice")
	expect(t, ask("db", "--subject", "dave"), 1, "curfew audit --action refusal --subject dave")
	expect(t, ask("db", "--subject", "alice", "--at", "2020-01-01"), 1, "in the past", "curfew audit accesses --service db")

	a.CreateSession(t, "bob", time.Hour, "--group", "dba")
	expect(t, ask("db", "--subject", "bob", "--source", "::1"), 0, "result:   allowed", "result:   refused")
	a.MustCurfew(t, "kill", "--subject", "bob")
	expect(t, ask("db", "--subject", "bob"), 6, "no live session; the last one ended", "claims from the last session")
	a.MustCurfew(t, "lock", "--group", "dba", "--for", "1h", "--reason", "audit")
	expect(t, ask("db", "--subject", "alice"), 6, `on group "dba" by root@control, until`,
		"no     the user isn't locked   <-- denies access")
	a.LockInAdvance(t, "--subject", "mallory", "--reason", "has left")
	expect(t, ask("db", "--subject", "mallory"), 6, `"has left"`, "the user's groups and other claims are unknown")

	if events := a.MustCurfew(t, "events", "--since", "1h").Stdout; strings.Contains(events, "refused") {
		t.Errorf("explanations have left refusals:\n%s", events)
	}

	probe.MustBeCut(t, dial(t, a, alice, "db", "127.0.0.7")) // a real refusal does leave an event
	sso.WaitForText(t, "refused", func() harness.Result { return a.Curfew(t, "events", "--since", "1h") })
}

func TestEachNodeAnswersForItself(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Allow: `node.name in identity.groups`,
		Service: ", partition: strict"})
	here, there := c.Nodes[0], c.Nodes[1]
	here.CreateSession(t, "alice", time.Hour, "--group", there.Name)

	harness.Eventually(t, "the other node to allow alice", func() error {
		if r := here.Curfew(t, "explain", "echo."+there.Name, "--subject", "alice"); r.Code != 0 {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	expect(t, here.Curfew(t, "explain", "echo", "--subject", "alice"), 3, "differs between nodes", "accepts connections")
	expect(t, here.Curfew(t, "explain", "echo"), 0, there.Name, "refused on "+here.Name+": 1 other user")

	there.Stop(t)
	harness.Eventually(t, "the stopped node not to count", func() error {
		if r := here.Curfew(t, "explain", "echo", "--subject", "alice"); r.Code != 6 {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	expect(t, here.Curfew(t, "explain", "echo"), 0, "stopped and not serving anyone: "+there.Name)
	expect(t, here.Curfew(t, "explain", "echo."+there.Name, "--subject", "alice"), 3, "stopped and not serving anyone")
}

func TestServiceOfAConnector(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	upstream := peers.StartEcho(t)
	a := harness.Start(t, harness.Config{Extra: harness.OwnCluster(t), Services: fmt.Sprintf(
		`  - {name: app, upstream: %s, connectors: {env: prod}, allow: 'connector.labels.team in identity.groups'}`, upstream)})
	expect(t, a.Curfew(t, "explain", "app"), 1, "one instance per connector, and no connector")

	token := a.ConnectorToken(t, "web17", "--label", "env=prod", "--label", "team=shop")
	(&harness.Connector{Token: token, Name: "web17", Allow: []string{upstream}}).Start(t)
	a.WaitConnector(t, "web17")
	a.CreateSession(t, "alice", time.Hour, "--group", "shop")

	expect(t, a.Curfew(t, "explain", "app.web17", "--subject", "alice"), 0, `connector.labels.team = "shop"`)
	expect(t, a.Curfew(t, "explain", "app", "--subject", "alice"), 1, "one instance per connector: app.web17")
}

func TestAddressFromAnotherNode(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Allow: `!ip(source).isLoopback()`})
	here, there := c.Nodes[0], c.Nodes[1]
	_, alice := there.CreateSession(t, "alice", time.Hour)
	tcp := kit.Must(there.Host.Dial("", there.Gateway, harness.Timeout))(t)
	if !secure(t, tcp, alice, "echo").works(t) {
		t.Fatal("no connection")
	}

	harness.Eventually(t, "both nodes to give one answer", func() error {
		r := here.Curfew(t, "explain", "echo", "--subject", "alice")
		if r.Code != 0 || strings.Count(r.Stdout, "\nnode:") != 1 {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	expect(t, there.Curfew(t, "explain", "echo."+here.Name, "--subject", "alice"), 0, there.Addr+" (assumed")
}

func TestEngineWithoutAnAddress(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	e := startEngine(t)
	a := harness.Start(t, harness.Config{Services: fmt.Sprintf(
		"  - {name: db, upstream: %s, allow: true, opa: {url: '%s', timeout: 5s}}", peers.StartEcho(t), e.url)})
	a.CreateSession(t, "alice", time.Hour)
	expect(t, a.Curfew(t, "explain", "db", "--subject", "alice"), 0, "the policy engine was queried with an assumed address")

	for _, only := range []string{"127.0.0.7", "127.0.0.1"} {
		e.use(func(q question) any { return q.Source == only })
		expect(t, a.Curfew(t, "explain", "db", "--subject", "alice"), 3, "?      the policy engine allows it")
		expect(t, a.Curfew(t, "explain", "db"), 0, "alice", "maybe: the address is unknown")
		expect(t, a.Curfew(t, "explain", "db", "--subject", "alice", "--source", only), 0)
		expect(t, a.Curfew(t, "explain", "db", "--subject", "alice", "--source", "127.0.0.8"), 6)
	}
}
