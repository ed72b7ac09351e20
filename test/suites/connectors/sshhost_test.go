// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"context"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill/hostlogins"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakemarks"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// sshHost is a real connector with a real root process, whose kernel is fake. The tests in hosts/vm have a real one.
type sshHost struct {
	*harness.Connector
	m         *member
	name, run string
	kernel    *fakemarks.Kernel
	stopRoot  func()
}

// newSSHSite starts a member with the service "ssh", and returns its upstream. More has further keys of the service.
func newSSHSite(t *testing.T, more ...string) (m *member, sshd string) {
	sshd = peers.StartEcho(t)
	return newSite(t, service("ssh", sshd, append(more, "protocol: ssh")...)), sshd
}

// addHost starts a host, and waits until the member knows that it tracks processes. Args are for its connector.
func (m *member) addHost(name, sshd string, args ...string) *sshHost {
	m.t.Helper()

	h := &sshHost{m: m, name: name, kernel: fakemarks.New()}
	h.run = kit.Must(os.MkdirTemp("", "curfew-test-"))(m.t) // the path of a socket must be short
	m.t.Cleanup(func() { _ = os.RemoveAll(h.run) })
	kit.Check(m.t, os.Chmod(h.run, 0o755))

	h.startRoot(sshd)
	h.Connector = m.connect(name, harness.Connector{Allow: []string{sshd}, Args: append(args, "--run", h.run)})
	m.WaitOutput(m.t, "tracks_processes", "connectors", name, "-o", "json")
	return h
}

func (h *sshHost) startRoot(sshd string) {
	root := hostlogins.Root{Kernel: h.kernel, Run: h.run, Allow: []string{sshd}, UID: harness.ConnectorUser,
		GID: harness.ConnectorUser, Log: slog.New(slog.DiscardHandler)}
	ctx, cancel := context.WithCancel(context.Background())
	ready := make(chan struct{})
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		if err := root.Serve(ctx, func() { close(ready) }); err != nil {
			h.m.t.Error(err)
		}
	}()

	h.stopRoot = func() {
		cancel()
		<-stopped
	}
	h.m.t.Cleanup(h.stopRoot)
	select {
	case <-ready:
	case <-stopped:
	}
}

// logIn opens and closes a connection, and returns the ID of the login that it has joined.
func (h *sshHost) logIn(user harness.Credentials) uint64 {
	t := h.m.t
	t.Helper()

	known := map[uint64]bool{}
	for _, c := range kit.Must(h.kernel.Claims())(t) {
		known[c.Socket.Cookie] = true
	}

	conn := kit.Must(h.m.dial(user, "ssh."+h.name))(t)
	defer conn.Close()
	probe.MustWork(t, conn)

	for _, c := range kit.Must(h.kernel.Claims())(t) {
		if !known[c.Socket.Cookie] {
			return c.Login
		}
	}
	t.Fatal("the connection wasn't claimed")
	return 0
}

// job signs a user in, and returns the PID of a job that outlives the user's connection.
func (h *sshHost) job(subject string) int {
	h.m.t.Helper()

	_, user := h.m.CreateSession(h.m.t, subject, time.Hour)
	return h.kernel.Start(h.logIn(user), "tmux", fakemarks.Obeys)
}

func (h *sshHost) waitEnded(pid int) {
	h.m.t.Helper()
	kit.Eventually(h.m.t, "the end of the job", func() bool { return !h.kernel.Runs(pid) })
}

// kill kills a user, and waits as long as a loaded machine needs.
func (m *member) kill(subject string) (api.KillResult, harness.Result) {
	m.t.Helper()
	return m.KillJSON(m.t, "--subject", subject, "--wait", "30s")
}

// killInVain kills a user without waiting long for a connector that won't answer.
func (m *member) killInVain(subject string) (api.KillResult, harness.Result) {
	m.t.Helper()
	return m.KillJSON(m.t, "--subject", subject, "--wait", "1s")
}

func (m *member) wantKilled(subject string, processes int) {
	m.t.Helper()

	res, out := m.kill(subject)
	if out.Code != 0 || res.AllProcesses() != (api.ProcessCounts{Ended: processes}) || len(res.Untracked) > 0 {
		m.t.Errorf("want a clean kill of %d processes, got %+v", processes, out)
	}
}
