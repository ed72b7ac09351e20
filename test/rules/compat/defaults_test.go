// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// The release takes the service for tcp, and this tree for postgres.
func TestOmittedProtocolIsNoDifferenceBetweenReleases(t *testing.T) {
	const service = "  - {name: db, upstream: '127.0.0.1:5432', allow: 'true'}\n"

	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Programs: []string{r.program(t), harness.Binary(t)}})
		for _, n := range c.Nodes {
			n.Edit(t, "services:\n", "services:\n"+service)
			n.Reload(t)
		}

		for _, n := range c.Nodes {
			harness.Eventually(t, "both replicas", func() error {
				for line := range strings.Lines(n.MustCurfew(t, "services").Stdout) {
					if strings.HasPrefix(line, "db ") {
						return errors.Join(contains(line, c.Nodes[0].Name), contains(line, c.Nodes[1].Name))
					}
				}
				return errors.New("db isn't listed")
			})
			if shown := n.Screen(t, "nodes").Stdout; strings.Contains(shown, "differs") {
				t.Errorf("%s reports a difference:\n%s", n.Name, shown)
			}
		}
	})
}

// The release counts traffic and adds no bar unless the file says otherwise, and this tree does the opposite.
func TestIdleDefaultsAreNoDifferenceBetweenReleases(t *testing.T) {
	const provider = "providers: [{name: sso, issuer: 'https://127.0.0.1:1', client_id: curfew}]\n"
	files := []struct{ top, service string }{
		{"", ""},
		{"sessions: {idle_timeout: 2h}\n", ""},
		{"sessions: {idle_counts: person}\n", ", warning_bar: true"},
		{"sessions: {idle_counts: person, idle_timeout: 2h}\n", ", idle_counts: client"},
		{"sessions: {idle_counts: client}\n", ", warning_bar: false"},
		{"sessions: {idle_counts: both}\n", ""},
		{"", ", idle_counts: person"},
	}

	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		for _, signIn := range []string{"", provider} {
			c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Extra: signIn, Service: ", replica_group: echo",
				Programs: []string{r.program(t), harness.Binary(t)}})
			write := fileWriter(t, c)

			for _, file := range files {
				if list := write(file.top, file.service, c.Nodes...); len(list) > 0 {
					t.Errorf("%q with %q: %q", signIn+file.top, file.service, list)
				}
			}
			if list := write("", ", idle_timeout: 1h", c.Nodes[1]); len(list) != 2 {
				t.Errorf("a real difference gives: %q", list)
			}
		}
	})
}

func TestReplicasWithDifferentDefaultsFailOver(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		old, now := r.program(t), harness.Binary(t)
		services := fmt.Sprintf("  - {name: omitted, upstream: %[1]q, allow: 'true'}\n"+
			"  - {name: written, upstream: %[1]q, allow: 'true', idle_counts: person}\n", greeter(t, "hello"))

		for _, programs := range [][2]string{{old, now}, {now, old}} {
			first := startSite(t, harness.Config{Program: programs[0], Extra: harness.OwnCluster(t), Services: services})
			second := first.addMember(t, programs[1], services)
			awaitRecord(t, first.Agent, second)

			d := newDesk(t, now, first)
			d.login(t)
			omitted, written := d.listen(t, "omitted"), d.listen(t, "written")

			// The session would end a few seconds after the last node with its provider has gone.
			_, providers, _ := strings.Cut(kit.ReadFile(t, first.ConfigPath()), "\nproviders:")
			providers, _, _ = strings.Cut(providers, "\n")
			second.Reconfigure(t, "\nservices:", "\nproviders:"+providers+"\nservices:")

			first.Stop(t)
			hears(t, omitted(), "hello")
			hears(t, written(), "hello")
		}
	})
}

func TestNodesOfThisTreeCompareTheValuesInEffect(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Service: ", replica_group: echo",
		Extra: "providers: [{name: sso, issuer: 'https://127.0.0.1:1', client_id: curfew}]\n"})
	write := fileWriter(t, c)
	write("", "", c.Nodes...)

	if list := write("sessions: {idle_counts: person}\n", ", warning_bar: true", c.Nodes[1]); len(list) > 0 {
		t.Errorf("with the defaults written out: %q", list)
	}
	list := strings.Join(write("sessions: {idle_counts: client}\n", "", c.Nodes[1]), "\n")
	kit.Check(t, errors.Join(contains(list, `"sessions" section differs`), contains(list, "service echo differs")))
}

// fileWriter returns a function that adds top-level keys and a web application with more keys to the original files of
// some nodes. It returns the differences that all nodes report, once they know the new files.
func fileWriter(t *testing.T, c *harness.Cluster) func(top, service string, nodes ...*harness.Node) []string {
	original := map[*harness.Node]string{}
	for _, n := range c.Nodes {
		original[n] = kit.ReadFile(t, n.ConfigPath())
	}

	version := 0
	return func(top, service string, nodes ...*harness.Node) []string {
		// A node publishes all its settings together, so a new service shows that they have arrived.
		version++
		marker := fmt.Sprint("marker", version)
		services := "services:\n  - {name: " + marker + ", upstream: 'a.test:1', allow: 'true'}\n" +
			"  - {name: wiki, protocol: http, host: wiki.test, upstream: 'a.test:80', allow: 'true'" + service + "}\n"

		for _, n := range nodes {
			text := strings.Replace(original[n], "services:\n", top+services, 1)
			kit.WriteFile(t, n.ConfigPath(), text)
			n.Reload(t)
		}

		for _, n := range c.Nodes {
			kit.Eventually(t, "the new files at "+n.Name, func() bool {
				return slices.ContainsFunc(kit.Must(n.Control.Services(t.Context()))(t), func(s api.ServiceInfo) bool {
					return s.Name == marker && len(s.Nodes) == len(nodes)
				})
			})
		}
		return slices.DeleteFunc(complaints(t, c), func(text string) bool { return !strings.HasPrefix(text, "settings:") })
	}
}

// At a desktop that nobody uses, scripts are at work when the default changes under them.
func TestUpgradeInPlaceKeepsTheIdleRuleOfOpenTunnels(t *testing.T) {
	const idleTimeout = 10 * time.Second

	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		program, replace := installed(t, r.program(t))
		s := startSite(t, harness.Config{Program: program, Extra: fmt.Sprintf("sessions: {idle_timeout: %v}\n", idleTimeout),
			Services: fmt.Sprintf("  - {name: batch, upstream: %q, allow: 'true', idle_counts: client}\n", peers.StartEcho(t))})
		desktop := peers.StartX11(t)

		poll := func(service string) string {
			return "while echo ready $(date +%N); do sleep 1; done | curfew connect --stdio " + service
		}

		// Each script has a session of its own.
		startScript := func(script string) *peers.Process {
			d := newDesk(t, r.program(t), s)
			d.Env = append(d.Env, desktop.Env()...)
			desktop.Nudge()
			d.signIn(t, "login", s.Gateway, "--accept-new")

			p := d.Background(t, d.Exec(t, "sh", "-c", script))
			harness.Eventually(t, "the script", func() error { return contains(p.Output(), "ready") })
			return p
		}

		staying := map[string]*peers.Process{"from before the upgrade": startScript(poll("echo"))}
		replace(harness.Binary(t))
		s.Upgrade(t)
		staying["with idle_counts: client"] = startScript(poll("batch"))
		staying["with --keep-active"] = startScript("curfew connect --keep-active echo -- sh -c '" + poll("echo") + "'")

		// This script starts last, so the others have outlasted their idle timeouts when it ends.
		forgotten := startScript(poll("echo"))
		harness.Eventually(t, "the idle timeout", func() error { return contains(forgotten.Output(), "idle for too long") })
		for name, p := range staying {
			lines := strings.Count(p.Output(), "ready")
			kit.Eventually(t, "the script "+name, func() bool { return strings.Count(p.Output(), "ready") > lines+2 })
		}

		records := s.MustCurfew(t, "audit", "--action", "policy").Stdout
		kit.Check(t, contains(records, "idle_counts: client → person"))
	})
}
