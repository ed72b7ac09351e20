// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// sleepers is a PostgreSQL server for statements that do not end by themselves.
type sleepers struct {
	peers.Database
	t *testing.T
}

var aliceLogin = fmt.Sprintf("user=%s password=%s dbname=postgres", peers.Alice.User, peers.Alice.Password)

func newSleepers(t *testing.T) sleepers { return sleepers{peers.SecurePostgres(t), t} }

func (s sleepers) start(m *member, user harness.Credentials, service string) *peers.Process {
	return peers.Start(s.t, m.psql(user, service, aliceLogin, "SELECT pg_sleep(600)"))
}

func (s sleepers) want(n int) {
	s.t.Helper()
	host, port, _ := net.SplitHostPort(s.Addr)
	laptop := harness.NewLaptop(s.t)
	kit.Eventually(s.t, fmt.Sprint(n, " statements"), func() bool {
		out, _ := laptop.Exec(s.t, "psql", "-XAt", "-h", host, "-p", port, aliceLogin,
			"-c", "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'").Output()
		return string(out) == fmt.Sprintln(n)
	})
}

func (m *member) logs(text string, times int) {
	m.t.Helper()
	kit.Eventually(m.t, text, func() bool { return strings.Count(m.Log(), text) >= times })
}

// killLeaves kills a user's sessions, and checks how many statements may still run.
func (m *member) killLeaves(subject string, statements int) {
	m.t.Helper()
	kill, r := m.KillJSON(m.t, "--subject", subject)
	if kill.StatementsMayRun != statements || (r.Code == 0) != (statements == 0) {
		m.t.Errorf("want %d statements of %s: %+v", statements, subject, r)
	}
	m.waitUnlisted(subject)
}

func (m *member) waitUnlisted(subject string) {
	m.t.Helper()
	kit.Eventually(m.t, "no connection of "+subject, func() bool {
		return !strings.Contains(m.MustCurfew(m.t, "connections").Stdout, subject)
	})
}

// behindAProxy returns a connector whose crash reaches the member as a FIN.
func (m *member) behindAProxy(allow ...string) harness.Connector {
	proxy := harness.HTTPSProxy(m.t, m.Gateway, func() string { return m.Gateway })
	return harness.Connector{Allow: allow, Env: []string{proxy}}
}

func TestStatementsOfACrashedConnector(t *testing.T) {
	t.Parallel()
	db := newSleepers(t)
	m := newSite(t, service("plain", db.Addr, "protocol: postgres")+service("tls", db.TLSAddr, "protocol: postgres",
		fmt.Sprintf("upstream_tls: {ca: %q, server_name: localhost}", db.CA)))
	connectors := []*harness.Connector{m.connect("near", allowing(db.Addr, db.TLSAddr)),
		m.connect("far", m.behindAProxy(db.Addr, db.TLSAddr))}
	_, bob := m.CreateSession(t, "bob", time.Hour)
	_, carol := m.CreateSession(t, "carol", time.Hour)
	var busy []*peers.Process
	for _, name := range []string{"plain.near", "tls.near", "plain.far", "tls.far"} {
		busy = append(busy, db.start(m, m.alice, name), db.start(m, bob, name))
		harness.WaitText(t, "idle", peers.Start(t, m.psql(carol, name, aliceLogin, `SELECT 'idle' \watch 600`)).Output)
	}
	db.want(8)

	for _, c := range connectors {
		stop(t, c)
	}
	for _, p := range busy {
		exits(t, p)
	}
	m.logs("statements may still be running", 8)
	m.killLeaves("carol", 0)
	m.Upgrade(t)
	m.killLeaves("bob", 4)
	m.WaitOutput(t, "may-run", "audit", "--action", "statement")

	for _, c := range connectors {
		c.Start(t)
	}
	db.want(0)
	m.waitUnlisted("alice")
	m.killLeaves("alice", 4) // without accounts, the server cannot be asked
}

func TestALostStatementTakesNoPlaceAndOutlastsARemoval(t *testing.T) {
	t.Parallel()
	db := newSleepers(t)
	m := newSite(t, service("db", db.Addr, "protocol: postgres", "max_connections: 1"))
	lost := m.connect("a", allowing(db.Addr))
	db.start(m, m.alice, "db.a")
	db.want(1)
	stop(t, lost)
	m.logs("statements may still be running", 1)
	harness.WaitText(t, "connected", m.connect("a", allowing(db.Addr)).Process.Output)
	db.start(m, m.alice, "db.a")
	db.want(2)

	if r := m.Curfew(t, "cluster", "remove", "a"); r.Code != 3 {
		t.Errorf("the removal hides the statements: %+v", r)
	}
	m.logs("statements may still be running", 2)
	m.killLeaves("alice", 2)
}

func TestARepeatedWithdrawalReportsStatements(t *testing.T) {
	t.Parallel()
	db := newSleepers(t)
	m := newSite(t, service("db", db.Addr, "protocol: postgres"))
	stolen := m.connect("a", allowing(db.Addr))
	db.start(m, m.alice, "db.a")
	db.want(1)

	for range 2 {
		r := m.Curfew(t, "cluster", "withdraw", "--remove", stolen.Token)
		if r.Code != 3 || !strings.Contains(r.Stdout, "alice's statement on db.a") {
			t.Errorf("the withdrawal hides the statement: %+v", r)
		}
	}
}

func TestACancelWaitsUntilItsConnectorReachesTheServer(t *testing.T) {
	t.Parallel()
	db := newSleepers(t)
	m := newSite(t, service("db", db.Addr, "protocol: postgres"))
	c := m.connect("a", allowing(db.Addr))
	db.start(m, m.alice, "db.a")
	db.want(1)
	stop(t, c)
	c.Allow = []string{"127.0.0.1:1"}
	harness.WaitText(t, "upstream not reached", c.Start(t).Process.Output)
	m.WaitOutput(t, "may-run", "audit", "--action", "statement")
	stop(t, c)
	c.Allow = []string{db.Addr}
	c.Start(t)
	db.want(0)
}

// The server resets the connection and the first cancel, and is then gone.
func TestAServerThatIsDownHoldsNoConnection(t *testing.T) {
	t.Parallel()
	l := kit.Must(net.Listen("tcp", fmt.Sprint("127.0.0.1:", peers.FreePort(t))))(t)
	var served atomic.Int32
	peers.Serve(t, l, func(server net.Conn) {
		_, _ = server.Read(make([]byte, 1)) // the unread rest makes the close a reset
		if served.Add(1) == 2 {
			l.Close()
		}
	})
	m := newSite(t, service("cache", l.Addr().String(), "protocol: redis"))
	m.connect("a", allowing(l.Addr().String()))
	conn := kit.Must(m.dial(m.alice, "cache.a"))(t)
	_, _ = io.WriteString(conn, "*3\r\n$5\r\nBLPOP\r\n$4\r\njobs\r\n$1\r\n0\r\n")
	m.logs("statements may still be running", 1)
	m.waitUnlisted("alice")
}

// The member waits for the end of a script whose client has gone. Only the server may tell it that end.
func TestAScriptWhoseClientHasGone(t *testing.T) {
	t.Parallel()
	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	begun, orphaned, finish := make(chan bool, 2), make(chan bool, 2), make(chan bool)
	defer close(finish)
	peers.Serve(t, l, func(server net.Conn) {
		_, _ = server.Read(make([]byte, 1))
		begun <- true
		_, _ = io.Copy(io.Discard, server)
		orphaned <- true
		<-finish
		_, _ = io.WriteString(server, ":1\r\n")
	})
	m := newSite(t, service("cache", l.Addr().String(), "protocol: redis"))
	connector := m.connect("a", m.behindAProxy(l.Addr().String()))
	m.connect("b", allowing(l.Addr().String()))
	abandon := func(user harness.Credentials, service string, n int) {
		conn := kit.Must(m.dial(user, service))(t)
		_, _ = io.WriteString(conn, "*3\r\n$4\r\nEVAL\r\n$4\r\nslow\r\n$1\r\n0\r\n")
		kit.Eventually(t, "the script begins", func() bool { return len(begun) == n })
		conn.NetConn().Close()
		kit.Eventually(t, "its stream ends", func() bool { return len(orphaned) == n })
	}
	abandon(m.alice, "cache.b", 1)
	finish <- true
	m.waitUnlisted("alice")

	abandon(m.alice, "cache.a", 2)
	stop(t, connector)
	m.WaitOutput(t, "away", "connectors")
	m.killLeaves("alice", 1)
}

// The member listens for the answer to a statement that outlasts its cancel. A proxy's FIN is not the server's.
func TestAProxyClosesWhileAnAnswerIsAwaited(t *testing.T) {
	t.Parallel()
	const (
		startup = "\x00\x00\x00\x10\x00\x03\x00\x00user\x00a\x00\x00"
		welcome = "R\x00\x00\x00\x08\x00\x00\x00\x00" + "K\x00\x00\x00\x0c\x00\x00\x00\x01key." + "Z\x00\x00\x00\x05I"
		query   = "Q\x00\x00\x00\x09slow\x00"
	)

	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	var begun atomic.Bool
	peers.Serve(t, l, func(server net.Conn) {
		request := make([]byte, 1000)
		if n, _ := server.Read(request); !strings.Contains(string(request[:n]), "user") {
			return // it ignores a cancel request
		}
		_, _ = io.WriteString(server, welcome)

		_, _ = server.Read(request)
		begun.Store(true)
		<-t.Context().Done()
	})

	m := newSite(t, service("db", l.Addr().String(), "protocol: postgres"))
	m.connect("a", m.behindAProxy(l.Addr().String()))
	conn, err := m.dial(m.alice, "db.a")
	kit.Check(t, err)

	_, _ = io.WriteString(conn, startup)
	_, err = io.ReadFull(conn, make([]byte, len(welcome)))
	kit.Check(t, err)
	_, _ = io.WriteString(conn, query)
	kit.Eventually(t, "the statement begins", begun.Load)

	conn.NetConn().Close()
	m.waitUnlisted("alice")
	m.killLeaves("alice", 1)
}

// There are more statements than a connector ever has spares. Their cancels have only seconds, so the test runs alone.
func TestAMemberThatStopsCancelsStatements(t *testing.T) {
	kit.Long(t)
	const statements = 40
	db := newSleepers(t)
	m := newSite(t, service("db", db.Addr, "protocol: postgres"))
	m.connect("a", allowing(db.Addr))
	hung := m.connect("hung", allowing(db.Addr))
	db.start(m, m.alice, "db.hung")
	for i := range statements {
		db.start(m, m.alice, "db.a")
		db.want(i + 2)
	}
	harness.Signal(t, hung.PID(), syscall.SIGSTOP)
	m.Stop(t)
	db.want(1)
	if strings.Contains(m.Log(), "did not shut down cleanly") {
		t.Error("the stop has waited for the connector that hangs")
	}
	m.Run(t)
	if out := m.MustCurfew(t, "audit", "--action", "close").Stdout; !strings.Contains(out, "db.hung") {
		t.Errorf("the trail lacks the end of a connection:\n%s", out)
	}
}
