// SPDX-License-Identifier: Apache-2.0

//go:build linux

package upgrade

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// twice upgrades twice, so that the connections of the first process are handed on.
func twice(t *testing.T, n *harness.Node) {
	t.Helper()
	mustUpgrade(t, n)
	mustUpgrade(t, n)
}

func TestKillTellsOldClientsWhy(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	r := start(t, options{database: true})
	n := r.nodes[0]
	alice := mustUser(t, n, "alice")
	ws, idle := r.open(t, "websocket", n, alice), r.open(t, "transaction", n, alice).(*transaction)
	busy, first := r.open(t, "transaction", n, alice).(*transaction), n.ProxyPID(t)
	twice(t, n)
	waitConnections(t, n, 3, 1)
	if out := n.MustCurfew(t, "status").Stdout; !strings.Contains(out, fmt.Sprintf("old process: %d, version ", first)) ||
		!strings.Contains(out, "relaying 3 connections until") {
		t.Errorf("status: %s", out)
	}
	watcher := r.open(t, "transaction", n, mustUser(t, n, "admin")).(*transaction)
	slept := busy.sleep(t, watcher)
	res, _ := n.KillJSON(t, "--subject", "alice", "--reason", "left the company")
	if !res.Verified || res.Destroyed != 3 || res.StatementsCancelled != 1 || res.StatementsMayRun != 0 {
		t.Errorf("%+v", res)
	}

	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()
	_, told := idle.ReceiveMessage(ctx)
	for _, err := range []error{mustEnd(t, ws), told, <-slept} {
		if !strings.Contains(fmt.Sprint(err), "left the company") {
			t.Errorf("the client sees: %v", err)
		}
	}
	watcher.waitSleeping(t, "0")
	waitConnections(t, n, 1, 0)
	harness.Eventually(t, "the records", func() error {
		out := n.MustCurfew(t, "audit", "--subject", "alice", "--action", "close").Stdout
		if !strings.Contains(out, "web") || !strings.Contains(out, "db") || !strings.Contains(out, "killed") {
			return errors.New(out)
		}
		return nil
	})
}

// sleep begins a long statement, and returns a channel for its error.
func (c *transaction) sleep(t *testing.T, watcher *transaction) <-chan error {
	t.Helper()
	slept := make(chan error, 1)
	go func() { _, err := c.query("SELECT pg_sleep(600)"); slept <- err }()
	watcher.waitSleeping(t, "1")
	return slept
}

func (c *transaction) waitSleeping(t *testing.T, want string) {
	t.Helper()
	harness.Eventually(t, want+" statements", func() error {
		got, err := c.query("SELECT pg_stat_clear_snapshot(); " +
			"SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
		if err == nil && got != want {
			err = errors.New(got)
		}
		return err
	})
}

// libpq before version 17 sends the request without TLS, so the agent knows only its key.
func TestClientCancelsAStatementInAnOldProcess(t *testing.T) {
	t.Parallel()
	r := start(t, options{database: true})
	n := r.nodes[0]
	alice := mustUser(t, n, "alice")
	busy := r.open(t, "transaction", n, alice).(*transaction)
	twice(t, n)
	slept := busy.sleep(t, r.open(t, "transaction", n, alice).(*transaction))
	c := kit.Must(r.dial(n, dbPort))(t)
	defer c.Close()
	request, err := (&pgproto3.CancelRequest{ProcessID: busy.PID(), SecretKey: busy.SecretKey()}).Encode(nil)
	kit.Check(t, err)
	_, err = c.Write(request)
	kit.Check(t, err)
	if e, ok := errors.AsType[*pgconn.PgError](<-slept); !ok || e.Code != "57014" {
		t.Errorf("the statement ends with %v", e)
	}
}

func TestPolicyReachesOldProcesses(t *testing.T) {
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	alice, bob := mustUser(t, n, "alice"), mustUser(t, n, "bob")
	hers, his := r.open(t, "TLS 1.3", n, alice), r.open(t, "TLS 1.2", n, bob)
	live, admin := r.open(t, "websocket", n, alice), r.openPath(t, n, alice, "/admin")
	secret := r.openPath(t, n, alice, "/secret")
	mustUpgrade(t, n)

	c := r.config
	c.Services = strings.Replace(r.services("", `request.path != "/admin"`), "'true'", `'identity.subject == "alice"'`, 1)
	n.Configure(t, c)
	mustUpgrade(t, n)
	mustEnd(t, his)
	mustEnd(t, admin)
	kit.Check(t, secret.check())

	c.Services = r.services("", `request.path == "/live"`)
	n.Configure(t, c)
	n.Reload(t)
	mustEnd(t, secret)
	kit.Check(t, errors.Join(hers.check(), live.check()))
}

func (r *rig) openPath(t *testing.T, n *harness.Node, u *user, path string) client {
	t.Helper()
	c := kit.Must(r.websocket(n, u, path))(t)
	t.Cleanup(func() { c.Close() })
	return c
}

func TestLimitsCountOldConnections(t *testing.T) {
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	r.config.Services = r.services(", max_connections: 1, absolute_timeout: 20s", "true")
	n.Configure(t, r.config)
	mustUpgrade(t, n)
	alice := mustUser(t, n, "alice")
	began, conn := time.Now(), r.open(t, "TLS 1.3", n, alice)
	twice(t, n)
	second := kit.Must(r.stream(n, alice, tls.VersionTLS13))(t)
	defer second.Close()
	if !probe.IsEnd(t, second.check()) && time.Since(began) < 20*time.Second {
		t.Error("max_connections does not count the old connection")
	}
	if mustEnd(t, conn); time.Since(began) < 20*time.Second {
		t.Errorf("the connection has ended after %v", time.Since(began))
	}
	waitConnections(t, n, 0, 0)
	r.open(t, "TLS 1.3", n, alice)
}

func TestActivityInAnOldProcessCounts(t *testing.T) {
	t.Parallel()
	const idle = 6 * time.Second
	r := start(t, options{})
	n := r.nodes[0]
	alice := kit.Must(newUser(t.Context(), n, "alice", time.Hour, idle))(t)
	l := newLoad(t, r)
	conn := r.open(t, "TLS 1.3", n, alice)
	l.repeat("an active connection", 100*time.Millisecond, func(int) error { return conn.check() })
	twice(t, n)
	time.Sleep(2 * idle) // the time is the condition
	l.stop()
	last := time.Now()
	kit.Check(t, conn.check())
	if mustEnd(t, conn); time.Since(last) < idle-100*time.Millisecond {
		t.Errorf("the connection has ended %v after its last use", time.Since(last))
	}
	if out := n.MustCurfew(t, "sessions", "--all").Stdout; !strings.Contains(out, "idle") {
		t.Errorf("sessions: %s", out)
	}
}

func TestAgeOfOldProcessesIsLimited(t *testing.T) {
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	alice := mustUser(t, n, "alice")
	conn := r.open(t, "TLS 1.3", n, alice)
	mustUpgrade(t, n)
	if p := status(t, n).OldProcesses; len(p) != 1 || p[0].Until.Sub(p[0].Since) != 7*24*time.Hour {
		t.Fatalf("%+v", p)
	}
	harness.Eventually(t, "the old process to be a second old", func() error {
		if age := time.Since(status(t, n).OldProcesses[0].Since); age < 1100*time.Millisecond {
			return fmt.Errorf("its age is %v", age)
		}
		return nil
	})
	for _, r.config.Extra = range []string{"limits: {old_process_age: 1s}", ""} { // a script sets it back at once
		n.Configure(t, r.config)
		if out := n.Reload(t); strings.Contains(out.Stdout, "restart") {
			t.Errorf("reload: %+v", out)
		}
	}
	mustEnd(t, conn)
	waitConnections(t, n, 0, 0)
	r.open(t, "TLS 1.3", n, alice) // the session goes on
}

func TestLocalKillEndsOldConnections(t *testing.T) {
	t.Parallel()
	r := start(t, options{})
	n := r.nodes[0]
	alice, bob := mustUser(t, n, "alice"), mustUser(t, n, "bob")
	hers, his := r.open(t, "TLS 1.3", n, alice), r.open(t, "TLS 1.3", n, bob)
	twice(t, n)
	n.MustCurfew(t, "kill", "--local", "--run", n.RunDir(), "--subject", "alice")
	mustEnd(t, hers)
	waitConnections(t, n, 1, 1)
	mustUpgrade(t, n)
	c := kit.Must(r.stream(n, alice, tls.VersionTLS13))(t)
	kit.Check(t, errors.Join(isOver(c), c.Close(), his.check()))
}

func TestStopWaitsForOldConnections(t *testing.T) {
	t.Parallel()
	r := start(t, options{extra: "limits: {drain_timeout: 1h}"})
	n := r.nodes[0]
	alice := mustUser(t, n, "alice")
	conn := r.open(t, "TLS 1.3", n, alice)
	mustUpgrade(t, n)
	processes := n.Children()
	harness.Signal(t, n.EnforcerPID(), syscall.SIGTERM)
	harness.Eventually(t, "the drain", func() error {
		if status(t, n).Drain == nil {
			return errors.New("it has not begun")
		}
		return nil
	})
	kit.Check(t, errors.Join(conn.check(), r.open(t, "TLS 1.3", n, alice).Close(), conn.Close()))
	n.WaitExit(t)
	n.CheckNothingLeft(t, processes...)
}

// These connections are accepted by the first process, and used when the third one has the sessions.
func TestUnfinishedConnectionsGoOn(t *testing.T) {
	t.Parallel()
	r := start(t, options{extra: "limits: {handshake_timeout: 2m}"})
	n := r.nodes[0]
	alice := mustUser(t, n, "alice")
	web, gateway := r.browser(n, webPort, alice.tls(webHost, 0)), r.browser(n, harness.GatewayPort, alice.tls("", 0))
	get(t, web, webURL+"/")
	get(t, gateway, "https://"+n.Gateway+api.PathSession)
	r.open(t, "TLS 1.3", n, mustUser(t, n, "keeper"))
	early := kit.Must(r.dial(n, streamPort))(t)
	defer early.Close()
	twice(t, n)

	bob := mustUser(t, n, "bob")
	his := &echoing{Conn: tls.Client(early, bob.tls("stream", 0))}
	kit.Check(t, his.check())
	if status, _, closed := get(t, web, webURL+"/"); status != http.StatusOK || !closed {
		t.Errorf("the web application: status %d, closed: %t", status, closed)
	}
	kill(t, n, alice)
	_, body, closed := get(t, gateway, "https://"+n.Gateway+api.PathSession)
	if !strings.Contains(body, "killed") || !closed {
		t.Errorf("the gateway: %s, closed: %t", body, closed)
	}
	mustUpgrade(t, n)
	r.stillWorks(t, n, bob, his)
}

// get returns the status and the body, and whether the server closes the connection.
func get(t *testing.T, c *http.Client, url string) (status int, body string, closed bool) {
	t.Helper()
	req, err := http.NewRequestWithContext(context.WithoutCancel(t.Context()), http.MethodGet, url, nil)
	kit.Check(t, err)
	resp := kit.Must(c.Do(req))(t)
	defer resp.Body.Close()
	text := kit.Must(io.ReadAll(resp.Body))(t)
	return resp.StatusCode, string(text), resp.Close
}
