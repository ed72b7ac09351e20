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
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// The old process cannot write its last changes then. That must not end it.
func TestUpgradeOnAFullDisk(t *testing.T) {
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	n.Stop(t)
	kit.Check(t, syscall.Mount("tmpfs", n.State(), "tmpfs", 0, "size=4m,mode=700"))
	t.Cleanup(func() { _ = syscall.Unmount(n.State(), syscall.MNT_DETACH) }) // the directory's removal fails, too
	kit.Check(t, os.Remove(n.State()+".mark"))
	n.Run(t)
	alice := mustUser(t, n, "alice")
	conn := r.open(t, "TLS 1.3", n, alice)
	var others []*user
	for i := range 200 {
		others = append(others, mustUser(t, n, fmt.Sprint("user-", i)))
	}
	if err := os.WriteFile(filepath.Join(n.State(), "filler"), make([]byte, 4<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	for _, u := range others {
		_, err := n.Control.Kill(t.Context(), api.KillRequest{Session: u.id.String(), Reason: strings.Repeat("x", 200)})
		kit.Check(t, err)
	}
	harness.WaitText(t, "session file not written", n.Log)
	twice(t, n)
	kit.Check(t, conn.check())
	if s := status(t, n); s.Sessions != 1 {
		t.Errorf("%d sessions", s.Sessions)
	}
	kit.Check(t, os.Remove(filepath.Join(n.State(), "filler")))
	n.Stop(t)
	n.Run(t)
	if out := n.MustCurfew(t, "sessions", "--all", "-o", "json").Stdout; strings.Contains(out, "disk was full") {
		t.Error("the new process has not written what the old one could not")
	}
}

func TestTrailThatCannotBeOpenedChangesNothing(t *testing.T) {
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	alice, dir := mustUser(t, n, "alice"), filepath.Join(n.Dir, "audit")
	conn := r.open(t, "TLS 1.3", n, alice)
	kit.Check(t, syscall.Mount(dir, dir, "", syscall.MS_BIND, ""))
	defer func() { kit.Check(t, syscall.Unmount(dir, syscall.MNT_DETACH)) }()
	kit.Check(t, syscall.Mount("", dir, "", syscall.MS_BIND|syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
	mustFail(t, n, rundir.Unchanged, "read-only file system")
	r.stillWorks(t, n, alice, conn)
}

func notesOf(n *harness.Node) string { return filepath.Join(n.State(), "killed-local.jsonl") }

// writeNotes leaves notes as curfew kill --local does.
func writeNotes(n *harness.Node, count int) error {
	var notes []byte
	for i := range count {
		notes = fmt.Appendf(notes, "{\"at\": %q, \"subject\": \"bob-%d\"}\n", time.Now().Format(time.RFC3339Nano), i)
	}
	f, err := os.OpenFile(notesOf(n), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(notes)
	return errors.Join(err, f.Close())
}

// To apply the notes takes longer than an upgrade may take after its commit.
func TestManyLocalKillsPutOffAnUpgrade(t *testing.T) {
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	conn := r.open(t, "TLS 1.3", n, mustUser(t, n, "alice"))
	kit.Check(t, writeNotes(n, 20_000))
	mustFail(t, n, rundir.Unchanged, "kill --local: try again later")
	kit.Check(t, os.Truncate(notesOf(n), 0))
	harness.Eventually(t, "an upgrade", func() error {
		if _, run := upgrade(t, n); run.Code != 0 {
			return fmt.Errorf("%+v", run)
		}
		return nil
	})
	kit.Check(t, conn.check())
}

// A note that names a user makes a cutoff for the whole cluster, before the node runs.
func TestLocalKillsBeforeANodeRuns(t *testing.T) {
	t.Parallel()
	r := start(t, options{nodes: 2})
	n := r.nodes[1]
	conn := r.open(t, "TLS 1.3", n, mustUser(t, n, "alice"))
	l := newLoad(t, r)
	l.repeat("a note", 10*time.Millisecond, func(int) error {
		if _, err := os.Stat(notesOf(n)); err == nil { // one waits; more could outrun a slow disk
			return nil
		}
		return writeNotes(n, 1)
	})
	twice(t, n)
	kit.Check(t, conn.check())
	n.Stop(t)
	n.Run(t)
}

func TestStopDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	r := start(t, options{extra: "limits: {drain_timeout: 100ms}"})
	n := r.nodes[0]
	for _, after := range []string{"upgrade begins", "sessions handed over", "proxy is ready"} {
		r.open(t, "TLS 1.3", n, mustUser(t, n, "alice"))
		seen := len(n.Log())
		harness.Signal(t, n.EnforcerPID(), syscall.SIGUSR2)
		for until := time.Now().Add(harness.Timeout); !strings.Contains(n.Log()[seen:], after); time.Sleep(time.Millisecond) {
			if time.Now().After(until) {
				t.Fatalf("the log does not say %q", after)
			}
		}
		harness.Signal(t, n.EnforcerPID(), syscall.SIGTERM)
		n.WaitExit(t)
		n.Run(t)
	}
}
