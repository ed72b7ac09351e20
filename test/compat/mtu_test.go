// SPDX-License-Identifier: Apache-2.0

//go:build linux

package compat

import (
	"fmt"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/internal/netfault"
	"github.com/curfew-proxy/curfew/test/kit"
)

// The smallest packets of the sixth release take 1328 bytes in IPv6.
func TestOlderMemberOnItsNarrowestPath(t *testing.T) {
	kit.Long(t)
	each(t, sinceSixth[:1], func(t *testing.T, r release) {
		lan := harness.NewNetwork(t, 2)
		check(t, netfault.Narrow(lan, 1328))
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Net: lan, IPv6: true,
			Programs: []string{r.program(t), harness.Binary(t)}})

		for i, n := range c.Nodes {
			user := fmt.Sprint("user", i)
			_, files := n.CreateSession(t, user, time.Hour)
			killEverywhere(t, c, n, user, files)
		}
	})
}
