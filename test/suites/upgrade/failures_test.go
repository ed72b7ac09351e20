// SPDX-License-Identifier: Apache-2.0

//go:build linux

package upgrade

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// install makes a file the program of a node.
func install(t *testing.T, n *harness.Node, content []byte) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "broken")
	syscall.ForkLock.RLock() // a child of another test would keep the file busy
	err := os.WriteFile(path, content, 0o755)
	syscall.ForkLock.RUnlock()
	kit.Check(t, errors.Join(err, os.Chmod(path, 0o755)))
	link(t, path, n.Program)
}

// script returns a program that runs a shell command if a condition holds, and otherwise the real program. That is a
// copy in the agent's directory, which the proxy's user can reach.
func script(t *testing.T, n *harness.Node, condition, command string) []byte {
	t.Helper()
	good := filepath.Join(n.Dir, "good")
	if _, err := os.Stat(good); err != nil {
		content, err := os.ReadFile(harness.Binary(t))
		syscall.ForkLock.RLock()
		err = errors.Join(err, os.WriteFile(good, content, 0o755), os.Chmod(good, 0o755))
		syscall.ForkLock.RUnlock()
		kit.Check(t, err)
	}
	return fmt.Appendf(nil, "#!/bin/sh\nif %s; then %s; fi\nexec %s \"$@\"\n", condition, command, good)
}

const (
	isCheck    = `echo "$*" | grep -q -e --check-upgrade`
	isProxy    = `[ "$1" = agent-proxy ]`
	isEnforcer = `[ -n "$CURFEW_RESUME" ]`
)

// mustFail upgrades, and checks the outcome and the message.
func mustFail(t *testing.T, n *harness.Node, outcome, message string) {
	t.Helper()
	want := 1
	if outcome == rundir.Incompatible {
		want = 5
	}
	if res, run := upgrade(t, n); res.Outcome != outcome || run.Code != want || !strings.Contains(run.Stderr, message) {
		t.Errorf("want %s and %q: %+v", outcome, message, run)
	}
}

// stillWorks checks that old and new connections work, and that a kill ends both.
func (r *rig) stillWorks(t *testing.T, n *harness.Node, u *user, old client) {
	t.Helper()
	kit.Check(t, old.check())
	fresh := r.open(t, "TLS 1.3", n, u)
	link(t, harness.Binary(t), n.Program)
	if res := kill(t, n, u); res.Destroyed != 2 {
		t.Errorf("%+v", res)
	}
	mustEnd(t, old)
	mustEnd(t, fresh)
}

func TestBadProgramsChangeNothing(t *testing.T) {
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	alice := mustUser(t, n, "alice")
	conn, proxy := r.open(t, "TLS 1.3", n, alice), n.ProxyPID(t)
	good := kit.Must(os.ReadFile(harness.Binary(t)))(t)
	for _, c := range []struct {
		program          []byte
		outcome, message string
	}{
		{[]byte("garbage"), rundir.Unchanged, "failed to run: exec format error"},
		{good[:len(good)/10], rundir.Unchanged, "failed to run"},
		{script(t, n, "true", "echo broken library >&2; exit 127"), rundir.Unchanged, "status 127: broken library"},
		{script(t, n, "true", "exit 0"), rundir.Unchanged, "is it Curfew?"},
		{script(t, n, "true", "exec sleep 100"), rundir.Unchanged, "is hung"},
		{script(t, n, "true", `echo '{"Version": 99}'; exit`), rundir.Incompatible, "handover version 99"},
		{script(t, n, "true", "echo 'error: unknown flag' >&2; exit 2"), rundir.Incompatible, "too old"},
		{script(t, n, isProxy, "kill -9 $$"), rundir.Unchanged, "the new proxy process: exited: signal: killed"},
		{script(t, n, isProxy, "echo garbage >&3; exec sleep 100"), rundir.Unchanged, "the new proxy process: invalid"},
	} {
		install(t, n, c.program)
		mustFail(t, n, c.outcome, c.message)
		kit.Check(t, conn.check())
		if all := n.Children(); len(all) != 1 || all[0] != proxy {
			t.Fatalf("%s: processes %v, want %d", c.message, all, proxy)
		}
	}
	link(t, "/nowhere", n.Program)
	mustFail(t, n, rundir.Unchanged, "no such file")
	link(t, harness.Binary(t), n.Program)
	mustUpgrade(t, n)
	r.stillWorks(t, n, alice, conn)
}

func TestBadSettingsChangeNothing(t *testing.T) {
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	alice := mustUser(t, n, "alice")
	conn := r.open(t, "TLS 1.3", n, alice)
	taken := kit.Must(n.Host.Listen(n.Addr + ":0"))(t)
	defer taken.Close()
	for extra, message := range map[string]string{
		"no_such_key: 1": "no_such_key",
		"metrics_public: true\nmetrics: " + taken.Addr().String(): "address already in use",
	} {
		c := r.config
		c.Extra = extra
		n.Configure(t, c)
		mustFail(t, n, rundir.Unchanged, message)
	}
	n.Configure(t, r.config)
	note := filepath.Join(n.State(), "restored")
	kit.Check(t, os.WriteFile(note, nil, 0o600))
	mustFail(t, n, rundir.Unchanged, "restart the agent")
	kit.Check(t, os.Remove(note))
	r.stillWorks(t, n, alice, conn)
}

func TestKillsGoOnWhileTheNewProcessHangs(t *testing.T) {
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	alice, bob := mustUser(t, n, "alice"), mustUser(t, n, "bob")
	hers, his := r.open(t, "TLS 1.3", n, alice), r.open(t, "TLS 1.3", n, bob)
	install(t, n, script(t, n, isProxy, "exec sleep 100"))
	failed := make(chan struct{})
	go func() { defer close(failed); mustFail(t, n, rundir.Unchanged, "the new proxy process") }()
	var hanging int
	harness.Eventually(t, "the new process", func() error {
		hanging = n.ProxyPID(t)
		if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", hanging)); string(name) != "sleep\n" {
			return fmt.Errorf("the last process is %q", name)
		}
		return nil
	})
	r.stillWorks(t, n, alice, hers)
	harness.Signal(t, hanging, syscall.SIGKILL)
	<-failed
	r.stillWorks(t, n, bob, his)
}

// On a slow host under load, the check gets a small share of one processor. That is no hang.
func TestSlowCheckIsAwaited(t *testing.T) {
	t.Parallel()
	n := start(t, options{}).nodes[0]

	install(t, n, script(t, n, isCheck, "sleep 25"))
	mustUpgrade(t, n)
}

func TestPrivilegedProcessGoesBack(t *testing.T) {
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	alice := mustUser(t, n, "alice")
	conn := r.open(t, "TLS 1.3", n, alice)
	for fault, message := range map[string]string{"panic": "panic: for a test", "hang": "it hung"} {
		install(t, n, script(t, n, isEnforcer, "export CURFEW_RESUME_FAULT="+fault))
		mustFail(t, n, rundir.HalfDone, message)
	}
	link(t, harness.Binary(t), n.Program)
	mustUpgrade(t, n)
	r.stillWorks(t, n, alice, conn)

	n.MustCurfew(t, "audit", "verify")
	if kills := n.MustCurfew(t, "audit", "--action", "kill").Stdout; !strings.Contains(kills, "alice") {
		t.Errorf("the trail lacks the kill of alice:\n%s", kills)
	}
}

func TestCrashOfTheNewestProcessCutsAll(t *testing.T) {
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	alice := mustUser(t, n, "alice")
	old := r.open(t, "TLS 1.3", n, alice)
	mustUpgrade(t, n)
	harness.Signal(t, n.ProxyPID(t), syscall.SIGKILL)
	mustEnd(t, old) // nothing would keep its deadlines
	n.WaitReady(t)
	r.open(t, "TLS 1.3", n, alice)
	if all := n.Children(); len(all) != 1 {
		t.Errorf("processes: %v", all)
	}
}

func TestCrashOfAnOldProcessCutsOnlyItsConnections(t *testing.T) {
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	alice := mustUser(t, n, "alice")
	lost, first := r.open(t, "TLS 1.3", n, alice), n.ProxyPID(t)
	mustUpgrade(t, n)
	kept := r.open(t, "TLS 1.3", n, alice)
	mustUpgrade(t, n)
	harness.Signal(t, first, syscall.SIGKILL)
	mustEnd(t, lost)
	waitConnections(t, n, 1, 1)
	r.stillWorks(t, n, alice, kept)
}

// waitConnections waits for a number of connections in all, and of old processes.
func waitConnections(t *testing.T, n *harness.Node, connections, processes int) {
	t.Helper()
	harness.Eventually(t, "the status", func() error {
		if s := status(t, n); s.Connections != connections || len(s.OldProcesses) != processes {
			return fmt.Errorf("%d connections, old processes: %+v", s.Connections, s.OldProcesses)
		}
		return nil
	})
}

func TestStoppedOldProcessDelaysNothing(t *testing.T) {
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	alice, bob := mustUser(t, n, "alice"), mustUser(t, n, "bob")
	hers, his, first := r.open(t, "TLS 1.3", n, alice), r.open(t, "websocket", n, bob), n.ProxyPID(t)
	mustUpgrade(t, n)
	harness.Signal(t, first, syscall.SIGSTOP)
	if res := kill(t, n, alice); res.Destroyed+res.Gone != 1 {
		t.Errorf("%+v", res)
	}

	// Do not wait: the death of the stopped process would end the connection, too.
	if tcpstate.Of(hers.(*echoing).Conn).Established {
		t.Error("the connection has outlived the kill")
	}
	mustEnd(t, hers)

	mustUpgrade(t, n)
	mustEnd(t, his) // the privileged process kills a process that hangs
	waitConnections(t, n, 0, 0)
}
