// SPDX-License-Identifier: Apache-2.0

// Package e2e tests the built program with both processes, the kernel and real clients.
package e2e

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// rig is an agent with one service in front of an echo server.
type rig struct {
	*harness.Agent
	echo *echo
	addr string // of the service
}

func newRig(t *testing.T, extra string) *rig {
	t.Helper()
	r := &rig{echo: startEcho(t), addr: fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))}
	r.Agent = harness.Start(t, harness.Config{Services: service("echo", r.addr, r.echo.addr, ""), Extra: extra})
	return r
}

// A service's own time limit ends the connection. The session lives on.
func TestServiceLimit(t *testing.T) {
	t.Parallel()
	e := startEcho(t)
	addr := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	a := harness.Start(t, harness.Config{Services: service("echo", addr, e.addr, ", absolute_timeout: 1s")})
	_, creds := a.CreateSession(t, "alice", time.Hour)

	// An echo would race with the limit, so the log must show that the agent has admitted both connections.
	conn := kit.Must(dialTLS(t, addr, creds))(t)
	mustAbort(t, conn)

	kit.Must(dialTLS(t, addr, creds))(t)
	kit.Eventually(t, "the second connection", func() bool { return strings.Count(a.Log(), "connection opened") == 2 })
	harness.WaitText(t, "reason=service-limit", a.Log)
}

func TestKillEndsBothSides(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	r := newRig(t, "")
	_, alice := r.CreateSession(t, "alice", time.Hour)
	_, bob := r.CreateSession(t, "bob", time.Hour)
	victims := []net.Conn{mustConnect(t, r.addr, alice), mustConnect(t, r.addr, alice)}
	bystander := mustConnect(t, r.addr, bob)
	k, res := r.KillJSON(t, "--subject", "alice", "--reason", "laptop stolen")
	if res.Code != 0 || !k.Verified || k.Destroyed+k.Gone != 2 || k.Left != 0 || len(k.Sessions) != 1 {
		t.Fatalf("kill: %+v %+v", k, res)
	}
	for _, c := range victims {
		mustAbort(t, c)
		if err := <-r.echo.ends; err == nil {
			t.Error("the upstream's connection ended without a reset")
		}
	}
	if err := probe.Echo(bystander); err != nil {
		t.Errorf("another session's connection was harmed: %v", err)
	}
	mustRefuse(t, r.addr, alice)
	harness.WaitText(t, "laptop stolen", r.Log)
}

func TestAbsoluteDeadline(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	r := newRig(t, "")

	const ttl = 4 * time.Second // enough time to connect on a busy machine
	began := time.Now()
	_, creds := r.CreateSession(t, "alice", ttl)
	mustAbort(t, mustConnect(t, r.addr, creds))
	if lasted := time.Since(began); lasted < ttl {
		t.Errorf("a session of %v ended after %v", ttl, lasted)
	}

	mustRefuse(t, r.addr, creds)
}

func TestIdleDeadline(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	r := newRig(t, "")
	_, creds := r.CreateSession(t, "alice", time.Hour, "--idle", "3s")
	busy := mustConnect(t, r.addr, creds)
	quiet := mustConnect(t, r.addr, creds)
	for until := time.Now().Add(7 * time.Second); time.Now().Before(until); time.Sleep(50 * time.Millisecond) {
		if err := probe.Echo(busy); err != nil {
			t.Fatalf("an active session ended: %v", err)
		}
	}
	if err := probe.Echo(quiet); err != nil {
		t.Fatalf("a silent connection ended although its session was active: %v", err)
	}
	mustAbort(t, busy)
	mustAbort(t, quiet)
}

// idle_counts selects the traffic that keeps a session alive. With "both" the upstream's data is enough. With
// "client", it is not.
func TestIdleCounts(t *testing.T) {
	t.Parallel()
	for _, counts := range []string{"client", "both"} {
		t.Run(counts, func(t *testing.T) {
			t.Parallel()
			chatter := harness.Timeout // the session must end before that
			if counts == "both" {
				chatter = 8 * time.Second // the session must live at least that long
			}
			cut := make(chan bool, 1)
			l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
			defer l.Close()
			go func() {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				defer conn.Close()
				for until := time.Now().Add(chatter); time.Now().Before(until); time.Sleep(100 * time.Millisecond) {
					if _, err := conn.Write([]byte(".")); err != nil {
						cut <- true
						return
					}
				}
				cut <- false
				_, _ = io.Copy(io.Discard, conn) // the upstream sends nothing more
			}()
			addr := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
			a := harness.Start(t, harness.Config{Services: service("chatter", addr, l.Addr().String(), ", idle_counts: "+counts)})
			_, creds := a.CreateSession(t, "alice", time.Hour, "--idle", "3s")
			conn, err := dialTLS(t, addr, creds)
			kit.Check(t, err)
			_, err = probe.ReadToEnd(t, conn)
			mustBeAlertOrReset(t, err)
			if early := <-cut; early != (counts == "client") {
				t.Errorf("ended while the upstream sent data: %v", early)
			}
		})
	}
}

// Live sessions survive an orderly restart and a crash. Killed sessions stay killed.
func TestRestartKeepsSessionsAndEnds(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	for _, how := range []string{"in order", "killed"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, "")
			_, alive := r.CreateSession(t, "alice", time.Hour)
			_, killed := r.CreateSession(t, "bob", time.Hour)
			mustConnect(t, r.addr, alive)
			if _, res := r.KillJSON(t, "--subject", "bob"); res.Code != 0 {
				t.Fatalf("%+v", res)
			}
			if how == "in order" {
				r.Stop(t)
			} else {
				r.Kill(t)
			}
			r.Run(t)
			mustConnect(t, r.addr, alive)
			mustRefuse(t, r.addr, killed)
		})
	}
}

// When the proxy process dies, its connections end. A new proxy process starts, and sessions stay valid.
func TestProxyKilled(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	r := newRig(t, "")
	_, creds := r.CreateSession(t, "alice", time.Hour)
	conn := mustConnect(t, r.addr, creds)
	old := r.ProxyPID(t)
	harness.Signal(t, old, syscall.SIGKILL)
	probe.MustEnd(t, conn)
	r.waitNewProxy(t, old)
	mustConnect(t, r.addr, creds)
}

// waitNewProxy waits until another proxy process than old is ready.
func (r *rig) waitNewProxy(t *testing.T, old int) {
	t.Helper()
	harness.Eventually(t, "a new proxy process", func() error {
		if r.ProxyPID(t) == old {
			return errors.New("no new process yet")
		}
		return nil
	})
	r.WaitReady(t)
}

// With a stopped proxy process deadlines still end connections, and kill --local works. The new proxy process accepts none of the
// ended sessions.
func TestProxyStopped(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	_, alice := r.CreateSession(t, "alice", time.Hour)
	_, quiet := r.CreateSession(t, "quiet", time.Hour) // never had a connection
	lasting := mustConnect(t, r.addr, alice)
	proxy := r.ProxyPID(t)

	_, short := r.CreateSession(t, "short", 5*time.Second) // half the time after which a stopped proxy is replaced
	expiring := mustConnect(t, r.addr, short)
	harness.Signal(t, proxy, syscall.SIGSTOP)
	mustAbort(t, expiring)
	if res := r.Curfew(t, "kill", "--local", "--all", "--run", r.RunDir()); res.Code != 0 {
		t.Fatalf("kill --local: %+v", res)
	}

	// Do not wait: the death of the stopped process would end the connection, too.
	if tcpstate.Of(lasting).Established {
		t.Error("the connection has outlived the kill")
	}
	mustAbort(t, lasting)
	r.waitNewProxy(t, proxy)
	harness.Eventually(t, "the metrics to count the sweep", func() error {
		text := r.Metrics(t)
		for _, none := range []string{"curfew_heartbeats_missing_total 0\n", "curfew_sockets_swept_total 0\n", "curfew_sweeps_total 0\n"} {
			if strings.Contains(text, none) {
				return errors.New(none)
			}
		}
		return nil
	})
	for _, creds := range []harness.Credentials{short, alice, quiet} {
		mustRefuse(t, r.addr, creds)
	}
	r.Stop(t)
	r.Run(t)
	for _, creds := range []harness.Credentials{short, alice, quiet} {
		mustRefuse(t, r.addr, creds)
	}
}

// A local kill that neither process has read takes effect at the next start.
func TestLocalKillWhileTheProxyIsDown(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	_, creds := r.CreateSession(t, "alice", time.Hour)
	harness.Signal(t, r.ProxyPID(t), syscall.SIGSTOP)
	if res := r.Curfew(t, "kill", "--local", "--subject", "alice", "--run", r.RunDir()); res.Code != 0 {
		t.Fatalf("kill --local: %+v", res)
	}
	r.Kill(t) // neither process can read the record of the kill
	r.Run(t)
	mustRefuse(t, r.addr, creds)
}

// When the enforcer is killed, the proxy process stops, too.
func TestEnforcerKilled(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	r := newRig(t, "")
	_, creds := r.CreateSession(t, "alice", time.Hour)
	conn := mustConnect(t, r.addr, creds)
	proxy := r.ProxyPID(t)
	r.Kill(t)
	probe.MustEnd(t, conn)
	harness.Eventually(t, "the proxy process to stop", func() error {
		if syscall.Kill(proxy, 0) == nil {
			return fmt.Errorf("it runs without an enforcer")
		}
		return nil
	})
	r.Run(t)
	mustConnect(t, r.addr, creds)
}

func TestDamagedSessionFile(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	_, creds := r.CreateSession(t, "alice", time.Hour)
	r.Stop(t)
	path := filepath.Join(r.State(), "sessions.db")
	body := kit.Must(os.ReadFile(path))(t)
	for i := range body[:len(body)/2] {
		body[i] ^= 0x55
	}
	kit.Check(t, os.WriteFile(path, body, 0o600))
	res := r.Curfew(t, "agent", "--config", r.ConfigPath())
	if res.Code == 0 || !strings.Contains(res.Stderr, "the session file is damaged") || !strings.Contains(res.Stderr, "Move the file elsewhere") {
		t.Fatalf("a damaged session file: status %d\n%s", res.Code, res.Stderr)
	}
	r.CheckNothingLeft(t)
	kit.Check(t, os.Remove(path))
	r.Run(t)
	mustRefuse(t, r.addr, creds)
}

// kill --all spares sockets of other processes, and sockets of the proxy process without a session. kill --local --all ends the
// latter, too.
func TestKillAllSparesTheRest(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	other, err := net.Dial("tcp", r.echo.addr) // not through the agent
	kit.Check(t, err)
	defer other.Close()
	kit.Check(t, probe.Echo(other))
	_, creds := r.CreateSession(t, "alice", time.Hour)
	conn := mustConnect(t, r.addr, creds)
	unauthenticated, err := net.Dial("tcp", r.Gateway) // a socket of the proxy process without a session
	kit.Check(t, err)
	defer unauthenticated.Close()
	if k, res := r.KillJSON(t, "--all"); res.Code != 0 || k.Destroyed+k.Gone != 1 {
		t.Fatalf("%+v %+v", k, res)
	}
	mustAbort(t, conn)
	// The agent closes an incomplete handshake only after a timeout. A reset would come at once.
	if _, err := unauthenticated.Write([]byte("GET / HTTP/1.0\r\n\r\n")); err != nil {
		t.Errorf("an untagged connection of the proxy was harmed: %v", err)
	}
	if res := r.Curfew(t, "kill", "--local", "--all", "--run", r.RunDir()); res.Code == 3 {
		t.Fatalf("kill --local: %+v", res)
	}
	if err := probe.Echo(other); err != nil {
		t.Errorf("a connection of another process was harmed: %v", err)
	}
	r.WaitReady(t)
	_, creds = r.CreateSession(t, "alice", time.Hour)
	mustConnect(t, r.addr, creds) // the listener still works
}

// The kernel falls back to the listening socket when the connection of a SOCK_DESTROY request is gone, unless the request has a cookie.
// Kills of connections that have just ended must not close the listener.
func TestStaleKillsSpareTheListener(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	for i := range 40 {
		_, creds := r.CreateSession(t, fmt.Sprintf("u%d", i), time.Hour)
		for range 25 {
			conn := mustConnect(t, r.addr, creds)
			go conn.Close() // races with the kill
		}
		if res := r.Curfew(t, "kill", "--subject", fmt.Sprintf("u%d", i)); res.Code != 0 {
			t.Fatalf("kill %d: %+v", i, res)
		}
	}
	_, creds := r.CreateSession(t, "last", time.Hour)
	mustConnect(t, r.addr, creds)
}

// An agent that stops keeps live connections until the drain timeout. Both processes take that from a reload.
func TestDrain(t *testing.T) {
	t.Parallel()
	r := newRig(t, "limits: {drain_timeout: 1s}")
	r.Configure(t, harness.Config{Services: service("echo", r.addr, r.echo.addr, ""),
		Extra: "limits: {drain_timeout: 10m}"})
	if out := r.Reload(t); strings.Contains(out.Stdout+out.Stderr, "restart") {
		t.Errorf("reload: %+v", out)
	}
	_, creds := r.CreateSession(t, "alice", time.Hour)
	conn := mustConnect(t, r.addr, creds)
	harness.Signal(t, r.EnforcerPID(), syscall.SIGTERM)
	// The enforcer kills a proxy process that is silent for 10 s.
	for start := time.Now(); time.Since(start) < 11*time.Second; time.Sleep(100 * time.Millisecond) {
		if err := probe.Echo(conn); err != nil {
			t.Fatalf("a connection ended %v after the start of the drain: %v", time.Since(start), err)
		}
	}
	conn.Close()
	r.WaitExit(t)
	r.CheckNothingLeft(t)
}
