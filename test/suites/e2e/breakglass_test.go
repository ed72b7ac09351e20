// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// A break-glass kill works without the agent. The user still sees the operator's reason, and the command prints a readable report.
func TestBreakGlassKeepsTheReason(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	made, creds := r.CreateSession(t, "alice", time.Hour)
	conn := mustConnect(t, r.addr, creds)
	res := r.MustCurfew(t, "kill", "--local", "--subject", "alice", "--reason", "laptop stolen", "--run", r.RunDir())
	if strings.Contains(res.Stdout, "invalid") || !strings.Contains(res.Stdout, "ended for alice on this host ") {
		t.Errorf("the report:\n%s", res.Stdout)
	}
	mustAbort(t, conn)
	harness.Eventually(t, "the agent to know the reason", func() error {
		s, err := r.Control.Session(t.Context(), made.ID.String())
		if err == nil && (s.Ended == nil || s.Ended.Message != "laptop stolen") {
			err = fmt.Errorf("ended: %+v", s.Ended)
		}
		return err
	})
}

// The kernel's map shows the real sockets, also while both processes of the agent are stopped.
func TestKernelMapWithoutTheAgent(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	alice, creds := r.CreateSession(t, "alice", time.Hour)
	_, bobs := r.CreateSession(t, "bob", 2*time.Hour)
	clients := []string{
		mustConnect(t, r.addr, creds).LocalAddr().String(),
		mustConnect(t, r.addr, creds).LocalAddr().String(),
	}
	mustConnect(t, r.addr, bobs)

	for _, pid := range []int{r.ProxyPID(t), r.EnforcerPID()} {
		harness.Signal(t, pid, syscall.SIGSTOP)
		t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGCONT) }) // a proxy process that hangs is killed
	}

	var m api.KernelMap
	out := r.MustCurfew(t, "connections", "--local", "-o", "json").Stdout
	if err := json.Unmarshal([]byte(out), &m); err != nil || len(m.Sessions) != 2 {
		t.Fatalf("%v: %s", err, out)
	}
	first := m.Sessions[0]
	if first.ID != alice.ID || first.Subject != "alice" || first.Deadline.Sub(alice.Deadline).Abs() > time.Second {
		t.Errorf("want alice's session with the deadline %v first: %s", alice.Deadline, out)
	}

	var seen []string
	for _, s := range first.Sockets {
		if s.Leg == "client" && s.Local.String() == r.addr && s.State == "alive" {
			seen = append(seen, s.Remote.String())
		}
	}
	slices.Sort(seen)
	slices.Sort(clients)
	if len(first.Sockets) != 4 || !slices.Equal(seen, clients) {
		t.Errorf("want the clients %v and two upstream sockets: %s", clients, out)
	}

	out = r.MustCurfew(t, "connections", "--local", "--session", alice.ID.Short()).Stdout
	if !strings.Contains(out, "remote "+clients[0]) || !strings.Contains(out, "1 session and 4 sockets") {
		t.Errorf("for one session:\n%s", out)
	}

	out = r.MustCurfew(t, "kill", "--local", "--dry-run", "--subject", "alice").Stdout
	if !regexp.MustCompile(alice.ID.Short() + ` +alice +2\n`).MatchString(out) {
		t.Errorf("the dry run does not count two connections:\n%s", out)
	}
}

// A disk that does not answer does not delay the end of connections.
func TestBreakGlassWithAFrozenDisk(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	r.Stop(t)
	freeze := mountDisk(t, r.State())
	r.Run(t)
	_, creds := r.CreateSession(t, "alice", time.Hour)
	conn := mustConnect(t, r.addr, creds)
	thaw := freeze()
	began := time.Now()
	res := r.Curfew(t, "kill", "--local", "--all", "--run", r.RunDir())
	if res.Code == 0 || !strings.Contains(res.Stderr, "the agent wasn't notified") {
		t.Errorf("kill --local after %v: %+v", time.Since(began), res)
	}
	mustAbort(t, conn)
	thaw()
	r.WaitReady(t)
	harness.Eventually(t, "the agent to write the record of the kill", func() error {
		conn, err := dialTLS(t, r.addr, creds)
		if err == nil {
			err = probe.Echo(conn)
		}
		if state := probe.StateOf(err); state != probe.Ended {
			return fmt.Errorf("a connection of the killed session %s: %v", state, err)
		}
		return nil
	})
}

// mountDisk mounts a small file system on a directory. Writes to it block between freeze and thaw.
func mountDisk(t *testing.T, dir string) (freeze func() (thaw func())) {
	t.Helper()
	run := func(name string, args ...string) {
		t.Helper()
		if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s %v: %v\n%s", name, args, err, out)
		}
	}
	image := filepath.Join(t.TempDir(), "disk")
	kit.Check(t, errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 16<<20)))
	run("mkfs.ext4", "-q", "-m", "0", image)
	run("mount", "-o", "loop", image, dir)
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	kit.Check(t, errors.Join(os.Remove(filepath.Join(dir, "lost+found")), os.Chmod(dir, 0o700)))
	return func() func() {
		run("fsfreeze", "--freeze", dir)
		frozen := true
		thaw := func() {
			if frozen {
				frozen = false
				run("fsfreeze", "--unfreeze", dir)
			}
		}
		t.Cleanup(thaw)
		return thaw
	}
}
