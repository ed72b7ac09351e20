// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"crypto/tls"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

var (
	guideHosts = []string{"gw", "db1", "db2"}

	// varying matches numbers, times, addresses, IDs and tokens.
	varying = regexp.MustCompile(`curfew-join-\S+|\b[0-9a-f]{12}\b|\b[0-9a-z]{10}\b|` +
		`\b\d[\w.:µ-]*( ago| m?s\b)?|\bnow\b`)
)

// follow runs the commands in a section of a guide, and compares their output. There, "…" stands for any text.
// Commands that change the cluster must exit with code.
func (r *rig) follow(t *testing.T, page, heading string, code int) {
	t.Helper()
	for _, block := range kit.ManualBlocks(t, "docs/guides/"+page, heading, "console") {
		line, shown, _ := strings.Cut(block, "\n")
		host, command, _ := strings.Cut(line, "# curfew ")
		for i, name := range guideHosts {
			command = strings.ReplaceAll(command, " "+name, " "+r.nodes[i].Name)
		}
		changes := strings.HasPrefix(command, "cluster ")

		run := func() error {
			res := r.nodes[slices.Index(guideHosts, host)].Screen(t, strings.Fields(command)...)
			got := strings.ReplaceAll(res.Stdout, r.nodes[1].ConfigPath(), "/etc/curfew/curfew.yaml")
			for i, name := range guideHosts {
				got = strings.ReplaceAll(got, r.nodes[i].Name, name)
			}
			if !kit.IsShown(shown, got, varying) || (changes && res.Code != code) {
				return fmt.Errorf("%s shows:\n%sbut the command exits with %d, and prints:\n%s", page, block, res.Code, got)
			}
			return nil
		}

		if !changes {
			harness.Eventually(t, line, run)
		} else if err := run(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestGuidesOnAddingAndMaintainingHosts(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	slices.SortFunc(r.nodes[1:], func(a, b *node) int { return strings.Compare(a.Name, b.Name) }) // as they are listed
	r.follow(t, "cluster.md", "Create the cluster", 0)

	r.nodes[2].Stop(t)
	r.follow(t, "cluster.md", "Stop a node", 0)

	r.nodes[2].Run(t)
	r.waitJoined(t)
	r.follow(t, "cluster.md", "Retire a node", 0)
}

func TestGuideOnALostNode(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	r.nodes[1].Kill(t)
	r.nodes[2].Kill(t)
	r.follow(t, "recovery.md", "Incomplete removals", 3)

	_, err := r.nodes[0].Control.ChangeCluster(t.Context(), api.ClusterChange{Remove: r.nodes[2].Name})
	if err == nil || !strings.Contains(err.Error(), "no response from "+r.nodes[1].Name) {
		t.Errorf("a caller that reads no verdict gets: %v", err)
	}

	r.nodes[1].Run(t)
	r.waitJoined(t, r.nodes[:2]...)
	r.follow(t, "recovery.md", "Lost nodes", 0)
	r.nodes[1].warnsOfRemoved(t, false)
}

func TestGuideForTheSecurityOfficer(t *testing.T) {
	t.Parallel()
	server := len(guideHosts) // a further host
	hosts := harness.NewNetwork(t, server+1)
	upstream := hosts.Addr(server) + ":9100"
	listener := kit.Must(hosts.Hosts[server].Listen(upstream))(t)
	peers.Serve(t, listener, peers.Echo)

	const rule = `"dba" in identity.groups && identity.subject != "guest"`
	r := newRig(t, harness.ClusterConfig{Nodes: len(guideHosts), Net: hosts, Service: ", local: true",
		Services: fmt.Sprintf("  - {name: db, upstream: %q, allow: '%s'}\n", upstream, rule)})
	for _, n := range r.nodes[1:] {
		r.nodes[0].MustCurfew(t, "cluster", "promote", n.Name)
	}

	// The random names must sort as those in the guide do.
	slices.SortFunc(r.nodes, func(a, b *node) int { return strings.Compare(a.Name, b.Name) })
	r.nodes = append(r.nodes[2:], r.nodes[:2]...)
	gw, db1 := r.nodes[0], r.nodes[1]

	connect := func(user, group string) {
		_, creds := gw.CreateSession(t, user, 8*time.Hour, "--group", group)
		tcp, err := gw.Host.Dial("", db1.Gateway, harness.Timeout)
		kit.Check(t, err)
		t.Cleanup(func() { tcp.Close() })

		err = probe.Exchange(tls.Client(tcp, creds.TLS(t, "db")), "ping")
		if probe.IsEnd(t, err) == (group == "dba") {
			t.Fatalf("%s: %v", user, err)
		}
	}
	connect("mallory", "dba")
	gw.MustCurfew(t, "kill", "--subject", "mallory", patiently)
	connect("alice", "dba")
	connect("bob", "staff")
	db1.editConfig(t, `"dba"`, `"bda"`)

	for _, heading := range []string{"Check that every node is enforcing", "Run a drill", "See who is connected",
		"See who can reach a service", "Find out why a user is denied", "Preview a configuration change",
		"Review past access"} {
		r.follow(t, "administrators.md", heading, 0)
	}
}
