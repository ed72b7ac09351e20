// SPDX-License-Identifier: Apache-2.0

//go:build linux

package compat

import (
	"slices"
	"testing"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/internal/harness"
)

func TestConnectionsNameOlderNodes(t *testing.T) {
	each(t, onlySecond, func(t *testing.T, r release) {
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Programs: []string{harness.Binary(t), r.program(t)}})
		res, err := c.Nodes[0].Control.ClusterConnections(t.Context(), control.ConnectionFilter{}, control.Filter{})
		if err != nil || len(res.Silent) > 0 || !slices.Equal(res.Outdated, []string{c.Nodes[1].Name}) {
			t.Errorf("%+v, %v", res, err)
		}
	})
}
