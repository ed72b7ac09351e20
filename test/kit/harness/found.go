// SPDX-License-Identifier: Apache-2.0

package harness

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

// runFirstTime is Run for a new agent. If the agent has a cluster section and no token, it founds a cluster.
func (a *Agent) runFirstTime(t testing.TB, c Config) {
	t.Helper()

	a.Launch(t)
	hasToken := strings.Contains(strings.Join(c.Args, " "), "--join")
	if strings.Contains("\n"+c.Extra, "\ncluster:") && !hasToken {
		a.Found(t)
	}
	a.WaitReady(t)
}

// Found runs "curfew cluster init" on a launched agent that waits to join. It leaves a member of a cluster alone.
func (a *Agent) Found(t testing.TB) {
	t.Helper()

	var info api.ClusterInfo
	Eventually(t, "the agent to respond", func() (err error) {
		select {
		case <-a.proc.Exited():
			t.Fatalf("the agent exited:\n%s", a.Log())
		default:
		}
		info, err = a.Control.Nodes(t.Context())
		return err
	})
	if info.Waiting != "" {
		a.MustCurfew(t, "cluster", "init")
	}
}
