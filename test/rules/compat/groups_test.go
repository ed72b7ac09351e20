// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"fmt"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// The release accepts a session that its other nodes never get.
func TestUpgradeEndsASessionThatIsTooLarge(t *testing.T) {
	kit.Long(t)
	each(t, onlySeventh, func(t *testing.T, r release) {
		program, replace := installed(t, r.program(t))
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Programs: []string{program, r.program(t)}})
		var args []string
		for i := range 31 {
			args = append(args, "--group", fmt.Sprintf("%02048d", i))
		}
		s, files := c.Nodes[0].CreateSession(t, subject, time.Hour, args...)
		conn := c.Nodes[0].Echo(t, files)

		replace(harness.Binary(t))
		c.Nodes[0].MustCurfew(t, "upgrade")

		probe.MustEnd(t, conn)
		kit.Eventually(t, "the old node has the end", func() bool {
			got, err := c.Nodes[1].Control.Session(t.Context(), s.ID.String())
			return err == nil && got.Ended != nil && got.Ended.Reason == session.ReasonTooManyGroups
		})
	})
}
