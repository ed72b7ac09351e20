// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestViewsShowTheConnectionsOfOtherNodes(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	gateway, busy, other := r.nodes[0], r.nodes[1], r.nodes[2]

	bob, creds := gateway.CreateSession(t, "bob", time.Hour)
	gateway.CreateSession(t, "idle", time.Hour)
	for _, n := range []*node{busy, busy, other} {
		n.mustOpen(t, creds, 0)
	}

	gateway.shows(t, "connections --subject bob", "NODE", busy.Name, other.Name)
	gateway.shows(t, "sessions show "+bob.ID.Short(), "sent:      12B", busy.Name, other.Name)
	gateway.shows(t, "top --once", "echo 3", "connections 3")
	list := gateway.MustCurfew(t, "sessions", "--subject", "bob").Stdout
	if !regexp.MustCompile(` 3 +12B +12B +live`).MatchString(list) {
		t.Errorf("the list of sessions:\n%s", list)
	}

	// The service matches only at the other nodes.
	found, err := gateway.Control.ClusterSessions(t.Context(), "", false, control.Filter{Text: "echo", Limit: 10})
	nodes := slices.Sorted(slices.Values([]string{busy.Name, other.Name}))
	if err != nil || found.Total != 1 || !slices.Equal(found.Sessions[0].Nodes, nodes) || found.Missing() != "" {
		t.Errorf("%+v, %v", found, err)
	}

	gateway.shows(t, "connections --subject bob -o json", busy.Name, other.Name)
	gateway.shows(t, "sessions --subject bob -o json", `"connections": 3`)

	gateway.shows(t, "connections --service ECHO", busy.Name)
	out := gateway.MustCurfew(t, "connections", "--service", "ecko", "--subject", "bobb")
	if !strings.Contains(out.Stderr, `no node has a service named "ecko"`) || !strings.Contains(out.Stderr, "did you mean: bob") {
		t.Errorf("with typing errors: %+v", out)
	}

	other.Kill(t)
	for _, command := range []string{"sessions", "connections"} {
		out := gateway.MustCurfew(t, command)
		if !strings.Contains(out.Stderr, "may be missing: no response from "+other.Name) {
			t.Errorf("%s with a silent node: %+v", command, out)
		}
	}
}

func TestViewsShowAFullTableAndRulesThatDiffer(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2, Extra: "sessions: {max: 1}", Service: ", replica_group: echo"})
	gateway, other := r.nodes[0], r.nodes[1]

	gateway.CreateSession(t, "alice", time.Hour)
	other.shows(t, "status", "sessions: the limit of 1 has been reached")

	other.editConfig(t, "allow: 'true'", "allow: 'false'")
	other.MustCurfew(t, "reload")
	harness.Eventually(t, "the warning", func() error {
		if out := gateway.MustCurfew(t, "services"); !strings.Contains(out.Stderr, "the rules for echo differ") {
			return fmt.Errorf("%+v", out)
		}
		return nil
	})
}
