// SPDX-License-Identifier: Apache-2.0

//go:build linux

package catalog

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestSessionFromBeforeTheClusterOutlivesAReboot(t *testing.T) {
	t.Parallel()
	const newBoot = `cd /proc/sys/kernel/random && cat uuid >"$0" && mount --bind "$0" boot_id && exec "$@"`
	c := harness.Config{Services: echo(t),
		Wrapper: []string{"unshare", "--mount", "sh", "-c", newBoot, t.TempDir() + "/boot_id"}}
	a := harness.Start(t, c)
	_, alice := a.CreateSession(t, "alice", time.Hour)

	a.Stop(t)
	c.Extra = clusterYAML(t)
	a.Configure(t, c)
	a.Launch(t)
	a.Found(t)
	b := join(t, a, echo(t), "")

	a.Stop(t)
	a.Run(t)
	_ = mustTunnel(t, a, alice, "echo").Close()
	_ = mustTunnel(t, b.Agent, alice, "echo").Close()
}
