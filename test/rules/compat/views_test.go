// SPDX-License-Identifier: Apache-2.0

//go:build linux

package compat

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestDrillAcrossReleases(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Programs: []string{harness.Binary(t), r.program(t)}})
		for _, leader := range c.Nodes {
			leader.MustCurfew(t, "drill")
			if last := kit.Must(leader.Control.Status(t.Context()))(t).Drill; last == nil || last.Nodes != 2 {
				t.Errorf("the drill of %s: %+v", leader.Name, last)
			}
		}
	})
}
