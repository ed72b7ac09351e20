// SPDX-License-Identifier: Apache-2.0

//go:build linux

package compat

import (
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit"
)

func TestDrillNamesOlderNodes(t *testing.T) {
	kit.Long(t)
	each(t, onlyFourth, func(t *testing.T, r release) {
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Programs: []string{harness.Binary(t), r.program(t)}})
		now, old := c.Nodes[0], c.Nodes[1]

		out := now.Curfew(t, "drill")
		if out.Code != 3 || !strings.Contains(out.Stderr, "The drill has FAILED: "+old.Name+" is too old to take part") ||
			strings.Count(out.Stdout, "passed") != 1 {
			t.Errorf("a drill: %+v", out)
		}
		if top := now.MustCurfew(t, "top", "--once").Stdout; !strings.Contains(top, "1 too old to tell") {
			t.Errorf("top:\n%s", top)
		}

		out = now.Curfew(t, "drill", "--socket", old.Socket)
		if out.Code != 3 || !strings.Contains(out.Stderr, "the agent is too old for a drill") {
			t.Errorf("a drill at the older node: %+v", out)
		}
	})
}

// Older nodes answer the question about sessions with single connections.
func TestSessionsCountTheConnectionsOfOlderNodes(t *testing.T) {
	kit.Long(t)
	each(t, onlyFourth, func(t *testing.T, r release) {
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Programs: []string{harness.Binary(t), r.program(t)}})
		now, old := c.Nodes[0], c.Nodes[1]
		_, files := now.CreateSession(t, subject, time.Hour)
		must(connectAt(t, old, files))(t)

		res, err := now.Control.ClusterSessions(t.Context(), "", false, control.Filter{})
		if err != nil || res.Missing() != "" || res.Sessions[0].Connections != 1 {
			t.Errorf("%+v, %v", res, err)
		}

		out := now.MustCurfew(t, "sessions", "--socket", old.Socket)
		if !strings.Contains(out.Stdout, subject) || !strings.Contains(out.Stderr, "too old to ask other nodes") {
			t.Errorf("at the older node: %+v", out)
		}
	})
}

func TestDrillAcrossReleases(t *testing.T) {
	kit.Long(t)
	each(t, sinceFifth, func(t *testing.T, r release) {
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Programs: []string{harness.Binary(t), r.program(t)}})
		for _, leader := range c.Nodes {
			leader.MustCurfew(t, "drill")
			if last := must(leader.Control.Status(t.Context()))(t).Drill; last == nil || last.Nodes != 2 {
				t.Errorf("the drill of %s: %+v", leader.Name, last)
			}
		}
	})
}
