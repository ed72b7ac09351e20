// SPDX-License-Identifier: Apache-2.0

//go:build linux

package grants

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// startSingle starts an agent without a cluster, which has only its own disk to remember by.
func startSingle(t *testing.T) *harness.Node {
	host := harness.NewNetwork(t, 1).Hosts[0]
	l := kit.Must(host.Listen("127.0.0.1:9001"))(t)
	peers.Serve(t, l, peers.Echo)

	service := fmt.Sprintf("  - {name: echo, upstream: '%s', allow: '%s'}\n", l.Addr(), needsGrant)
	agent := harness.Start(t, harness.Config{Host: host, Extra: declared, Services: service})
	return &harness.Node{Agent: agent, Host: host}
}

// backUp copies the state of a stopped agent. Restore takes the steps of the guide.
func backUp(t *testing.T, a *harness.Agent) (restore func()) {
	archive := filepath.Join(t.TempDir(), "state.tar")
	kit.Check(t, exec.Command("tar", "-C", a.Dir, "-cf", archive, "state").Run())

	return func() {
		kit.Check(t, os.RemoveAll(a.State()))
		kit.Check(t, exec.Command("tar", "-C", a.Dir, "-xpf", archive).Run())
		kit.Check(t, os.WriteFile(filepath.Join(a.State(), "restored"), nil, 0o644))
	}
}

func TestSingleAgentLosesNoGrantAndNoRevocation(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	n := startSingle(t)
	valid := newHolder(t, n.Agent, "valid")
	before := newHolder(t, n.Agent, "revoked-before")
	after := newHolder(t, n.Agent, "revoked-after")
	revoke(t, n.Agent, before.grant)
	mustRemember := func() {
		t.Helper()
		valid.connect(t, n).Close()
		before.mustBeRefused(t, n)
		after.mustBeRefused(t, n)
	}

	// The old process keeps these connections.
	spared := valid.connect(t, n)
	cut := after.connect(t, n)
	n.Upgrade(t)
	mustContain(t, revoke(t, n.Agent, after.grant), "1 connection ended")
	probe.MustBeCut(t, cut)
	kit.Check(t, probe.Echo(spared))
	mustRemember()

	crashed := n.ProxyPID(t)
	harness.Signal(t, crashed, syscall.SIGKILL)
	kit.Eventually(t, "the end of the process", func() bool { return syscall.Kill(crashed, 0) != nil })
	n.WaitReady(t)
	mustRemember()

	n.Stop(t)
	n.Run(t)
	mustRemember()
}

func TestRestoreVoidsGrants(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	n := startSingle(t)
	alice := newHolder(t, n.Agent, "alice")
	n.Stop(t)
	backUp(t, n.Agent)()

	n.Run(t)
	_, files := n.CreateSession(t, "alice", time.Hour) // the restore has deleted her session
	alice.tls = files.TLS(t, "echo")
	alice.mustBeRefused(t, n)
	later := newHolder(t, n.Agent, "bob")

	n.Stop(t)
	n.Run(t)
	alice.mustBeRefused(t, n)
	later.connect(t, n).Close()

	give(t, n.Agent, "alice", time.Hour)
	alice.connect(t, n)
}
