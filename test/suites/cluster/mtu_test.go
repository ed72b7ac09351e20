// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
)

func TestClusterOnANarrowPath(t *testing.T) {
	t.Parallel()
	for _, ipv6 := range []bool{false, true} {
		for _, mtuAtJoin := range []int{1280, 1500} {
			t.Run(fmt.Sprintf("IPv6=%t,joined=%d", ipv6, mtuAtJoin), func(t *testing.T) {
				t.Parallel()
				testNarrowPath(t, ipv6, mtuAtJoin)
			})
		}
	}
}

func testNarrowPath(t *testing.T, ipv6 bool, mtuAtJoin int) {
	lan := harness.NewNetwork(t, 2)
	kit.Check(t, netfault.Narrow(lan, mtuAtJoin))
	r := newRig(t, harness.ClusterConfig{Nodes: 2, Net: lan, IPv6: ipv6})
	near := r.nodes[0]
	far := r.nodes[1]

	var groups []string // they make a session larger than a packet
	for range 60 {
		groups = append(groups, "--group", rand.Text())
	}
	_, alice := near.CreateSession(t, "alice", time.Hour, groups...)
	standing := far.mustOpen(t, alice, 0)

	kit.Check(t, netfault.Narrow(lan, 1280))
	_, bob := near.CreateSession(t, "bob", time.Hour, groups...)
	far.mustOpen(t, bob, 0)
	near.MustCurfew(t, "kill", "--subject", "alice", "--wait", harness.Timeout.String())
	standing.mustEnd(t)

	far.Stop(t)
	near.CreateSession(t, "carol", time.Hour, groups...)
	far.Args = nil
	far.Run(t)
	if status, err := far.Control.Status(t.Context()); err != nil || status.Sessions != 2 {
		t.Errorf("after catching up, want the sessions of bob and carol: %+v, %v", status, err)
	}
}
