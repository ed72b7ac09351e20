// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// The release doesn't count stopped nodes toward a majority, so the last running node of three still serves.
func TestUpgradeThatWouldSuspendServicesChangesNothing(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		old := r.program(t)
		program, replace := installed(t, old)
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 3, Programs: []string{program, old, old}})
		last := c.Nodes[0]
		_, files := last.CreateSession(t, subject, time.Hour)
		conn := last.Echo(t, files)
		c.Nodes[2].Stop(t)
		c.Nodes[1].Stop(t)
		c.WaitJoined(t, last)
		version := kit.Must(last.Control.Status(t.Context()))(t).Version

		replace(harness.Binary(t))
		res := last.Curfew(t, "upgrade", "--run", last.RunDir())
		for _, want := range []string{"would suspend", c.Nodes[1].Name, c.Nodes[2].Name, "curfew cluster remove"} {
			if res.Code != 1 || !strings.Contains(res.Stderr, want) {
				t.Errorf("want exit code 1 and %q: %+v", want, res)
			}
		}
		if status := kit.Must(last.Control.Status(t.Context()))(t); status.Version != version || !status.Ready {
			t.Errorf("after the refusal: %+v", status)
		}
		probe.MustWork(t, conn)

		// One node of the release is enough for a majority.
		c.Nodes[1].Args = nil
		c.Nodes[1].Run(t)
		c.WaitJoined(t, c.Nodes[:2]...)
		last.Upgrade(t)
		probe.MustWork(t, conn)
		probe.MustWork(t, last.Echo(t, files))
	})
}
