// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// greeter starts a server that says a word.
func greeter(t *testing.T, word string) string {
	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	peers.Serve(t, l, func(c net.Conn) { fmt.Fprint(c, word) })
	return l.Addr().String()
}

func serviceYAML(name, upstream string) string {
	return fmt.Sprintf("  - {name: %s, upstream: %q, allow: 'true'}\n", name, upstream)
}

// hears takes "" for a refusal.
func hears(t *testing.T, conn net.Conn, want string) {
	t.Helper()
	defer conn.Close()
	if got, err := probe.ReadToEnd(t, conn); string(got) != want {
		t.Errorf("the server is %q, want %q (%v)", got, want, err)
	}
}

func TestUserOfStagingNeverReachesProduction(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		now := harness.Binary(t)
		atStaging := greeter(t, "staging")
		atProduction := greeter(t, "production")
		alike := serviceYAML("shared", greeter(t, "shared")) + serviceYAML("moved", atStaging)
		staging := startSite(t, harness.Config{Extra: harness.OwnCluster(t),
			Services: alike + serviceYAML("db", atStaging)})
		production := staging.addMember(t, now, alike+serviceYAML("db", atProduction))
		awaitRecord(t, staging.Agent, production)

		var db, shared []func() net.Conn
		for _, program := range []string{r.program(t), now} {
			d := newDesk(t, program, staging)
			d.login(t)
			db = append(db, d.listen(t, "db"))
			shared = append(shared, d.listen(t, "shared"))
			hears(t, d.listen(t, "db."+production.Name)(), "production")
		}

		// The catalog of this tunnel says that both nodes have one server. A reload then makes that wrong.
		d := newDesk(t, now, staging)
		d.login(t)
		moved := d.listen(t, "moved")
		production.Reconfigure(t, atStaging, atProduction)

		staging.MustCurfew(t, "drain")
		hears(t, moved(), "staging")
		_, port := d.start(t, `\bdb\s\D*(127\.0\.0\.1:\d+)\D`, "up", "--foreground")
		hears(t, kit.Must(net.Dial("tcp", port))(t), "staging")
		for _, dial := range db {
			hears(t, dial(), "staging")
		}

		// The sessions would end a few seconds after the last node with their provider has gone.
		_, providers, _ := strings.Cut(kit.ReadFile(t, staging.ConfigPath()), "\nproviders:")
		providers, _, _ = strings.Cut(providers, "\n")
		production.Reconfigure(t, "\nservices:", "\nproviders:"+providers+"\nservices:")

		staging.MustCurfew(t, "cluster", "promote", production.Name)
		staging.Stop(t)
		for i := range db {
			hears(t, db[i](), "")
			hears(t, shared[i](), "shared")
		}

		production.MustCurfew(t, "cluster", "remove", staging.Name)
		kit.Check(t, contains(d.run(t, 1, "connect", "--stdio", "db").Stderr, "now points to a different server"))
		kit.Check(t, contains(d.run(t, 0, "connect", "--stdio", "shared").Stdout, "shared"))
	})
}

// Production is upgraded first, so the user's own gateway cannot tell her about the servers.
func TestUpgradeNamesServicesWithDifferentUpstreams(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		program, replace := installed(t, r.program(t))
		staging := startSite(t, harness.Config{Program: program, Extra: harness.OwnCluster(t),
			Services: serviceYAML("db", greeter(t, "staging"))})
		staging.addMember(t, harness.Binary(t), serviceYAML("db", greeter(t, "production")))
		d := newDesk(t, harness.Binary(t), staging)
		d.login(t)
		db := d.listen(t, "db")
		staging.MustCurfew(t, "drain")
		hears(t, db(), "staging")

		replace(harness.Binary(t))
		for _, command := range []string{"upgrade", "services", "status"} {
			result := staging.Curfew(t, command)
			kit.Check(t, contains(result.Stdout+result.Stderr, "service db: clients do not fail over"))
		}
		hears(t, db(), "staging")
	})
}

func TestTunnelStaysWithStagingWhenAReplicaChanges(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	now := harness.Binary(t)
	atStaging := greeter(t, "staging")
	gateway := startSite(t, harness.Config{Extra: harness.OwnCluster(t)})
	first := gateway.addMember(t, now, serviceYAML("db", atStaging))
	second := gateway.addMember(t, now, serviceYAML("db", atStaging))
	if second.Name < first.Name {
		first, second = second, first
	}
	awaitRecord(t, gateway.Agent, first)
	awaitRecord(t, gateway.Agent, second)
	awaitRecord(t, first, second)
	awaitRecord(t, second, first)

	d := newDesk(t, now, gateway)
	d.login(t)
	db := d.listen(t, "db")
	first.Reconfigure(t, atStaging, greeter(t, "production"))
	hears(t, db(), "staging")
	kit.Check(t, contains(d.run(t, 0, "connect", "--stdio", "db").Stdout, "staging"))

	// A change at the last node of a server costs no connection.
	second.Reconfigure(t, atStaging, greeter(t, "moved"))
	hears(t, db(), "moved")
	second.Reconfigure(t, "name: db,", "name: db, replica_group: staging,")
	hears(t, db(), "moved")
}

func TestUserChoosesWhenStagingGetsOrLosesItsService(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	now := harness.Binary(t)
	staging := startSite(t, harness.Config{Extra: harness.OwnCluster(t),
		Services: serviceYAML("spare", greeter(t, "staging"))})
	production := staging.addMember(t, now, serviceYAML("db", greeter(t, "production")))
	awaitRecord(t, staging.Agent, production)
	connect := []string{"connect", "--stdio", "db", "--agent", staging.Gateway}
	remedy := "curfew login " + staging.Gateway + " --forget"

	d := newDesk(t, now, staging)
	d.login(t)
	db := d.listen(t, "db")
	hears(t, db(), "production")

	staging.Reconfigure(t, "name: spare,", "name: db,")
	refusal := d.run(t, 1, connect...).Stderr
	for _, want := range []string{"db." + staging.Name, "db." + production.Name, remedy} {
		kit.Check(t, contains(refusal, want))
	}
	hears(t, db(), "")

	printedLogin := strings.Fields(regexp.MustCompile("login [^`]+").FindString(refusal))
	d.signIn(t, printedLogin...)
	kit.Check(t, contains(d.run(t, 0, connect...).Stdout, "staging"))

	up, port := d.start(t, `\bdb is at (127\.0\.0\.1:\d+)\D`, "up", "--foreground")
	staging.Reconfigure(t, "name: db,", "name: spare,")
	hears(t, kit.Must(net.Dial("tcp", port))(t), "")
	for _, want := range []string{"no longer offered by " + staging.Name, remedy} {
		harness.Eventually(t, "the reason", func() error { return contains(up.Output(), want) })
	}

	d.signIn(t, printedLogin...)
	kit.Check(t, contains(d.run(t, 0, connect...).Stdout, "production"))
}
