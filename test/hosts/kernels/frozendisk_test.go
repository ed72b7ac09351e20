// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kernels

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// scratchDisk is the empty ext4 disk that kernels.sh gives each guest.
const scratchDisk = "/dev/nvme0n1"

// A disk that doesn't answer doesn't delay the end of connections. This needs a guest, because a file system stays
// frozen if the test is killed, whatever its mount namespace.
func TestBreakGlassWithAFrozenDisk(t *testing.T) {
	if _, err := netlink.SocketDiagTCP(unix.AF_INET); errors.Is(err, unix.ENOENT) {
		t.Skip("NOT TESTED, because Debian offers no module tcp_diag: kill --local with a frozen disk")
	}

	a := harness.Start(t, harness.Config{Program: "/bin/curfew", Extra: harness.SlowHandshakes,
		Services: fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n", peers.StartEcho(t))})
	a.Stop(t)
	mountScratchDisk(t, a.State())
	a.Run(t)

	_, alice := a.CreateSession(t, "alice", time.Hour)
	conn := a.Connect(t, alice, "echo")

	thaw := freeze(t, a.State())
	began := time.Now()
	result := a.Curfew(t, "kill", "--local", "--all", "--run", a.RunDir())
	if result.Code == 0 || !strings.Contains(result.Stderr, "the agent wasn't notified") {
		t.Errorf("kill --local after %v: %+v", time.Since(began), result)
	}
	mustAbort(t, conn)

	thaw()
	a.WaitReady(t)
	harness.Eventually(t, "the agent to write the record of the kill", func() error {
		_, err := a.TryConnect(t, alice, "echo")
		if state := probe.StateOf(err); state != probe.Ended {
			return fmt.Errorf("a connection of the killed session %s: %v", state, err)
		}
		return nil
	})
}

// mustAbort waits for the end of a quiet connection. An orderly close isn't enough.
func mustAbort(t *testing.T, conn net.Conn) {
	t.Helper()

	err := probe.MustEnd(t, conn)
	op, ok := errors.AsType[*net.OpError](err)
	if isAlert := ok && op.Op == "remote error"; !isAlert && !errors.Is(err, unix.ECONNRESET) {
		t.Fatalf("the connection ended with %v, want an alert or a reset", err)
	}
}

func mountScratchDisk(t *testing.T, dir string) {
	t.Helper()

	kit.Check(t, unix.Mount(scratchDisk, dir, "ext4", 0, ""))
	t.Cleanup(func() { kit.Check(t, unix.Unmount(dir, unix.MNT_DETACH)) })

	kit.Check(t, os.Remove(filepath.Join(dir, "lost+found")))
	kit.Check(t, os.Chmod(dir, 0o700))
}

// freeze blocks all writes to a file system until thaw is called or the test ends.
func freeze(t *testing.T, dir string) (thaw func()) {
	t.Helper()

	run(t, "fsfreeze", "--freeze", dir)
	thaw = sync.OnceFunc(func() { run(t, "fsfreeze", "--unfreeze", dir) })
	t.Cleanup(thaw)
	return thaw
}

func run(t *testing.T, name string, args ...string) {
	t.Helper()

	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
}
