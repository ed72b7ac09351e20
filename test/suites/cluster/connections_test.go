// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestConnectionsOfAllNodes(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	here, there := r.nodes[0], r.nodes[1]
	_, credentials := there.CreateSession(t, "alice", time.Hour)
	kit.Must(there.open(t, credentials, 0))(t)
	harness.Eventually(t, "the connection of the other node", func() error {
		res := here.Curfew(t, "connections", "--all-nodes", "--subject", "alice")
		if res.Code != 0 || !strings.Contains(res.Stdout, "alice") || !strings.Contains(res.Stdout, there.Name) {
			return fmt.Errorf("%+v", res)
		}
		return nil
	})
	pid := there.ProxyPID(t)
	harness.Signal(t, pid, syscall.SIGSTOP)
	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }() // the agent may have replaced it
	if res := here.Curfew(t, "connections", "--all-nodes"); res.Code == 0 ||
		!strings.Contains(res.Stderr, "no response from "+there.Name) {
		t.Errorf("with a stopped node: %+v", res)
	}
}
