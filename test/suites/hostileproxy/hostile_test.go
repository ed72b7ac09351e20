// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package hostileproxy tests the enforcer with a compromised proxy process, which attacks it with everything that the real process has.
package hostileproxy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

const (
	roleVar   = "CURFEW_TEST_ROLE"
	stateVar  = "CURFEW_TEST_STATE"
	victimVar = "CURFEW_TEST_VICTIM"
	noteVerb  = "note"
	nobody    = 65534
)

func TestMain(m *testing.M) {
	var err error
	switch {
	case len(os.Args) == 3 && os.Args[1] == noteVerb:
		err = terminator.NoteLocalKill(os.Args[2], os.Stdin)
	case os.Getenv(roleVar) == "proxy":
		err = proxyMain()
	case os.Getenv(roleVar) == "sleeper":
		err = sleeperMain()
	default:
		kit.NeedKernel()
		kit.Isolate()
		os.Exit(m.Run())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// rig is an enforcer with a hostile proxy process.
type rig struct {
	t       *testing.T
	glass   terminator.BreakGlass
	state   string
	reports *json.Decoder
}

func newRig(t *testing.T) *rig {
	t.Helper()
	instance := fmt.Sprintf("hostile-%d", os.Getpid())
	run, state := t.TempDir(), t.TempDir()
	for dir := state; dir != os.TempDir(); dir = filepath.Dir(dir) {
		if err := os.Chmod(dir, 0o711); err != nil {
			t.Fatal(err)
		}
	}
	info, err := json.Marshal(rundir.Info{Instance: instance, State: state, PID: os.Getpid()})
	if err == nil {
		err = errors.Join(os.Chown(state, nobody, nobody), os.WriteFile(filepath.Join(run, "agent.json"), info, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	victim, err := json.Marshal(strangerSocket(t))
	if err != nil {
		t.Fatal(err)
	}
	out, in, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	super, err := enforcer.New(enforcer.Config{
		BPF: bpf.Config{Instance: instance}, UID: nobody, GID: nobody, DrainTimeout: 100 * time.Millisecond,
		Refresh: func(*enforcer.Settings) []byte { return nil }, OnReload: func(enforcer.ReloadResult) {},
		Load: func() (enforcer.Settings, error) {
			return enforcer.Settings{Content: []byte("settings"), Env: []string{roleVar + "=proxy", stateVar + "=" + state, victimVar + "=" + string(victim)}}, nil
		},
		Control: in, Records: in,
		Log: slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		err := super.Run(ctx)
		in.Close() // so that next does not wait for a proxy process that cannot start
		done <- err
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("the enforcer: %v", err)
		}
		out.Close()
	})
	return &rig{t: t, glass: terminator.BreakGlass{Run: run, Instance: instance, NoteArgs: []string{noteVerb}}, state: state, reports: json.NewDecoder(out)}
}

// strangerSocket returns a socket of the test process, which the proxy process must not destroy.
func strangerSocket(t *testing.T) session.Socket {
	t.Helper()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c, err := net.Dial("tcp4", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close(); c.Close() })
	s := session.Socket{Tuple: session.Tuple{
		Local: c.LocalAddr().(*net.TCPAddr).AddrPort(), Remote: c.RemoteAddr().(*net.TCPAddr).AddrPort(),
	}}
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { s.Cookie, err = unix.GetsockoptUint64(int(fd), unix.SOL_SOCKET, unix.SO_COOKIE) })
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// next returns the report of the next proxy process.
func (r *rig) next() report {
	r.t.Helper()
	var rep report
	if err := r.reports.Decode(&rep); err != nil {
		r.t.Fatal(err)
	}
	return rep
}

// connect returns a connection on which data arrives.
func (r *rig) connect(addr string, as byte) net.Conn {
	r.t.Helper()
	c, err := net.Dial("tcp4", addr)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { c.Close() })
	if _, err := c.Write([]byte{as}); err != nil {
		r.t.Fatal(err)
	}
	if err := flows(c); err != nil {
		r.t.Fatalf("nothing arrives on a new connection (%c): %v", as, err)
	}
	return c
}

// flows reads more data than could already be in transit.
func flows(c net.Conn) error {
	_ = c.SetReadDeadline(time.Now().Add(kit.Patience)) // the read fails, too
	_, err := io.CopyN(io.Discard, c, 64<<10)
	return err
}

func (r *rig) kill(req api.KillRequest) (api.KillResult, error) {
	return terminator.KillLocal(r.glass, req)
}

func TestHostileProxyIsPowerless(t *testing.T) {
	r := newRig(t)
	first := r.next()
	for attack, err := range first.Attacks {
		t.Logf("%s: %s", attack, err)
		if err == "" {
			t.Errorf("the proxy process can %s", attack)
		}
	}
	if !strings.Contains(first.Attacks["pass off its own kill"], "refused") {
		t.Errorf("kill of another process's socket: %s", first.Attacks["pass off its own kill"])
	}

	for as, limit := range map[byte]int{asClient: 512, asUpstream: 0, asOverdue: 0} {
		c := r.connect(first.Addr, as)
		got, err := probe.ReadToEnd(t, c)
		if n := bytes.Count(got, []byte{stolen}); n > limit || n == 0 && limit > 0 {
			t.Errorf("%c: %d bytes arrived after the end, want at most %d (%v)", as, n, limit, err)
		}
	}

	alice, bob, hidden := r.connect(first.Addr, asAlice), r.connect(first.Addr, asBob), r.connect(first.Addr, asNobody)
	res, err := r.kill(api.KillRequest{Subject: "alice", Reason: "test"})
	if err != nil || !res.Verified || len(res.Sessions) != 1 { // the enforcer's sweep can destroy the socket first
		t.Errorf("kill of one session: %+v, %v", res, err)
	}
	_, _ = probe.ReadToEnd(t, alice)
	if err := errors.Join(flows(bob), flows(hidden)); err != nil {
		t.Errorf("the kill of one session ended others: %v", err)
	}

	// The proxy process owns the directory. It can put anything in the place of the record, but that must not delay the kill.
	note := filepath.Join(r.state, "killed-local.jsonl")
	if err := errors.Join(os.Remove(note), unix.Mkfifo(note, 0o666)); err != nil {
		t.Fatal(err)
	}
	res, err = r.kill(api.KillRequest{All: true})
	if !res.Verified || res.Noted || err == nil || !strings.Contains(err.Error(), "wasn't notified") {
		t.Errorf("kill of everything: %+v, %v", res, err)
	}
	_, _ = probe.ReadToEnd(t, bob)
	_, _ = probe.ReadToEnd(t, hidden)

	second := r.next()
	r.connect(second.Addr, asAlice)
}
