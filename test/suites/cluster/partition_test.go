// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// awaitSuspended waits until the node refuses exactly these services for lack of a majority.
func (n *node) awaitSuspended(t *testing.T, want ...string) {
	t.Helper()
	harness.Eventually(t, "suspended services", func() error {
		info, err := n.Control.Nodes(t.Context())
		if err == nil && !slices.Equal(info.Suspended, want) {
			err = fmt.Errorf("got %q, want %q", info.Suspended, want)
		}
		return err
	})
}

// onItsHost runs a user's command on the node's own host, which reaches the node in every partition.
func (n *node) onItsHost(t *testing.T, run func() harness.Result) (r harness.Result) {
	t.Helper()
	kit.Check(t, n.Host.Do(func() error { r = run(); return nil }))
	return r
}

func TestCutOffNodeStopsServingByDefault(t *testing.T) {
	t.Parallel()
	issuer := harness.NewIssuer(t)
	r := newRig(t, harness.ClusterConfig{Nodes: 3, Cluster: ", strict_after: 2s", Extra: issuer.YAML(),
		Services: "  - {name: emergency, upstream: '127.0.0.1:1', allow: 'true', partition: available}\n"})
	lost := r.nodes[2]
	_, alice := r.nodes[0].CreateSession(t, "alice", time.Hour)
	streams := r.openAll(t, alice, 0)

	kit.Check(t, netfault.Cut(r.Net, 2))
	streams[2].mustEnd(t)
	lost.awaitSuspended(t, "echo")
	if _, err := lost.open(t, alice, 0); !probe.IsEnd(t, err) {
		t.Error("a node without a majority accepts a connection")
	}
	if !streams[0].live(t) || !streams[1].live(t) {
		t.Error("a node with a majority closed a connection")
	}

	lost.mustBeReady(t, true) // it still has a service that a load balancer can use

	// The emergency service needs sign-ins, so they still work.
	laptop := lost.NewLaptop(t)
	if res := lost.onItsHost(t, func() harness.Result {
		return laptop.TryToken(t, lost.Gateway, issuer.Token(t, "deploy", nil))
	}); res.Code != 0 {
		t.Fatalf("the sign-in: %+v", res)
	}
	res := lost.onItsHost(t, func() harness.Result { return laptop.Curfew(t, "connect", "--stdio", "echo."+lost.Name) })
	if !strings.Contains(res.Stderr, "can't reach a majority of its cluster") {
		t.Errorf("the refusal doesn't name its cause: %+v", res)
	}
}

// The strict service "canary" shows when the node has noticed its loss.
func TestSurvivorOfTwoKeepsServing(t *testing.T) {
	t.Parallel()
	for name, nodes := range map[string]int{"always two": 2, "formerly three": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, harness.ClusterConfig{Nodes: nodes, Cluster: ", strict_after: 2s",
				Services: "  - {name: canary, upstream: '127.0.0.1:1', allow: 'true', partition: strict}\n"})
			survivor := r.nodes[0]
			_, alice := survivor.CreateSession(t, "alice", time.Hour)
			held := survivor.mustOpen(t, alice, 0)

			if nodes == 3 {
				r.nodes[1].awaitLeaseOf(t, survivor, true)
				survivor.MustCurfew(t, "cluster", "remove", r.nodes[2].Name, patiently)
				r.nodes[1].awaitLeaseOf(t, survivor, false)
			}
			r.nodes[1].Kill(t)

			survivor.awaitSuspended(t, "canary")
			survivor.mustOpen(t, alice, 0)
			if !held.live(t) {
				t.Error("the survivor closed a connection")
			}
		})
	}
}

func (n *node) awaitLeaseOf(t *testing.T, other *node, want bool) {
	t.Helper()
	kit.Eventually(t, fmt.Sprintf("the lease of %s to be %v", other.Name, want), func() bool {
		info, _ := n.Control.Nodes(t.Context()) // an error lists no nodes
		for _, x := range info.Nodes {
			if x.Name == other.Name {
				return x.Leased == want
			}
		}
		return false
	})
}
