// SPDX-License-Identifier: Apache-2.0

//go:build linux

package compat

import (
	"crypto/tls"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestConnectionsNameOlderNodes(t *testing.T) {
	kit.Long(t)
	each(t, onlySecond, func(t *testing.T, r release) {
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Programs: []string{harness.Binary(t), r.program(t)}})
		res, err := c.Nodes[0].Control.ClusterConnections(t.Context(), control.ConnectionFilter{}, control.Filter{})
		if err != nil || len(res.Silent) > 0 || !slices.Equal(res.Outdated, []string{c.Nodes[1].Name}) {
			t.Errorf("%+v, %v", res, err)
		}
	})
}

// An older node ignores the node in a kill, and must not take the other selectors for all of it.
func TestKillByNodeSparesTheUsersOfOlderNodes(t *testing.T) {
	kit.Long(t)
	each(t, secondAndThird, func(t *testing.T, r release) {
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Programs: []string{harness.Binary(t), r.program(t)}})
		now, old := c.Nodes[0], c.Nodes[1]
		_, files := now.CreateSession(t, subject, time.Hour)
		must(connectAt(t, old, files))(t)
		if kill, result := now.KillJSON(t, "--subject", subject, "--node", now.Name); len(kill.Sessions) > 0 {
			t.Errorf("a kill of the new node: %+v", result)
		}
		if result := now.Curfew(t, "kill", "--node", old.Name); !strings.Contains(result.Stderr, "upgrade it") {
			t.Errorf("a kill of the old node: %+v", result)
		}
	})
}

// At a load balancer, a tunnel for one node can arrive at any other.
func TestOlderNodeRefusesATunnelToAnotherNode(t *testing.T) {
	kit.Long(t)
	each(t, sinceSecond, func(t *testing.T, r release) {
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Programs: []string{harness.Binary(t), r.program(t)}})
		_, files := c.Nodes[0].CreateSession(t, subject, time.Hour)
		for i, n := range c.Nodes {
			tcp := must(n.Host.Dial("", n.Gateway, harness.Timeout))(t)
			conn := tls.Client(tcp, files.TLS(t, "_echo."+c.Nodes[0].Name, "curfew"))
			defer conn.Close()
			check(t, conn.SetDeadline(time.Now().Add(harness.Timeout)))
			if err := conn.Handshake(); probe.IsEnd(t, err) == (i == 0) {
				t.Errorf("the handshake with node %d: %v", i, err)
			}
		}
	})
}
