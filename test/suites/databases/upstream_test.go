// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// testKillOnTheSameServer has a balancer that takes turns between two servers. On the other one, KILL would miss.
func testKillOnTheSameServer(t *testing.T, f *fixture) {
	servers := []string{peers.SecureMariaDB(t).Addr, f.db.Addr}
	var turn atomic.Int32
	s := service{name: "balanced", upstream: peers.StartServer(t, func(c net.Conn) {
		if server, err := net.Dial("tcp", servers[turn.Add(1)%2]); err == nil {
			go func() {
				defer server.Close()
				_, _ = io.Copy(server, c)
			}()
			_, _ = io.Copy(c, server)
		}
	})}
	a := f.startAgent(t, harness.Config{}, s)
	if killDuringWrite(t, a.newClient(t, cell{localPort, s}), a); turn.Load() < 3 {
		t.Errorf("%d connections: the other server was not met", turn.Load())
	}
}

func testKillOnAFullServer(t *testing.T, f *fixture) {
	const writers = 10
	c, release := f.newClient(t, cell{localPort, plainService}), f.blockWrites(t)
	for range writers {
		c.open(t, c.write)
	}
	f.waitAnswer(t, f.writers, fmt.Sprint("blocked_clients:", writers))
	admin := f.admin().open(t)
	admin.send(t, "SET @n = (SELECT count(*) FROM information_schema.processlist WHERE command <> 'Daemon');"+
		"SET GLOBAL max_connections = @n; SELECT 'full';")
	admin.waitFor(t, "full")
	if kill, res := c.agent.KillJSON(t, c.session); kill.StatementsCancelled != writers {
		t.Errorf("kill: %+v", res)
	}
	admin.send(t, "SET GLOBAL max_connections = DEFAULT;")
	admin.finish(t)
	release(0)
}

// testKillManyFarAway has cancels that take turns on one login for longer than a kill's first second.
func testKillManyFarAway(t *testing.T, f *fixture) {
	const writers = 10

	s := service{name: "far", upstream: peers.SlowLine(t, f.db.Addr, 150*time.Millisecond)}
	c := f.startAgent(t, harness.Config{}, s).newClient(t, cell{localPort, s})
	release := f.blockWrites(t)
	for range writers {
		c.open(t, c.write)
	}
	f.waitAnswer(t, f.writers, fmt.Sprint("blocked_clients:", writers))

	kill, res := c.agent.KillJSON(t, c.session, fmt.Sprint("--wait=", harness.Timeout))
	if res.Code != 0 || kill.StatementsCancelled != writers {
		t.Errorf("exit code %d and %q, want 0 and %d cancelled", res.Code, kill.Statements(), writers)
	}
	release(0)
}

// testKillLosesItsLogin breaks the canceling login after the server accepted KILL, and before it confirms the end. When
// a retry finds the thread gone, the statement must count as canceled, and not as one that may have committed.
func testKillLosesItsLogin(t *testing.T, f *fixture) {
	var isKilled, isBroken atomic.Bool
	flaky := peers.StartServer(t, func(c net.Conn) {
		server, err := net.Dial("tcp", f.db.Addr)
		if err != nil {
			return
		}
		go func() {
			defer server.Close()
			for packet := make([]byte, 64<<10); ; {
				n, err := c.Read(packet)
				if err != nil || (isKilled.Load() && isBroken.CompareAndSwap(false, true)) {
					return
				}
				_, _ = server.Write(packet[:n])
			}
		}()
		_, _ = io.Copy(c, server)
		isKilled.Store(true)
	})

	s := service{name: "flaky", upstream: peers.SlowLine(t, flaky, 100*time.Millisecond)}
	c := f.startAgent(t, harness.Config{}, s).newClient(t, cell{localPort, s})
	release := f.blockWrites(t)
	c.open(t, c.write)
	f.waitAnswer(t, f.writers, "blocked_clients:1")

	kill, _ := c.agent.KillJSON(t, c.session)
	if !isBroken.Load() && kill.StatementsCancelled > 0 {
		t.Fatal("the login didn't break")
	}
	c.agent.WaitLog(t, "change=stopped")
	release(0)
}

// testKillIsConfirmedLate has a statement that fails, while the canceling login stalls before it can confirm
// that. The statement must count as canceled, and not as one that may have committed.
func testKillIsConfirmedLate(t *testing.T, f *fixture) {
	var hasFailed atomic.Bool
	resumed, resume := context.WithCancel(t.Context())
	defer resume()
	stalling := peers.StartServer(t, func(c net.Conn) {
		server, err := net.Dial("tcp", f.db.Addr)
		if err != nil {
			return
		}
		go func() {
			defer server.Close()
			for packet := make([]byte, 64<<10); ; {
				n, err := c.Read(packet)
				if err != nil {
					return
				}
				if hasFailed.Load() {
					<-resumed.Done()
				}
				_, _ = server.Write(packet[:n])
			}
		}()
		_, _ = io.Copy(c, server)
		hasFailed.Store(true)
	})

	s := service{name: "stalling", upstream: peers.SlowLine(t, stalling, 20*time.Millisecond),
		extra: fmt.Sprintf(", cancel_as: {user: %s, password_file: %q}", peers.Canceller.User, peers.Canceller.PasswordFile(t))}
	c := f.startAgent(t, harness.Config{}, s).newClient(t, cell{localPort, s})
	release := f.blockWrites(t)
	c.open(t, c.write)
	f.waitAnswer(t, f.writers, "blocked_clients:1")

	kill, res := c.agent.KillJSON(t, c.session, fmt.Sprint("--wait=", harness.Timeout))
	if res.Code != 0 || kill.StatementsCancelled != 1 || kill.StatementsMayHaveCommitted > 0 {
		t.Errorf("want 1 canceled statement: %+v", res)
	}
	resume()
	release(0)
}

// fullAnswers has what servers send when they have too many clients.
var fullAnswers = map[string]struct{ bytes, text string }{
	"postgres": {"E\x00\x00\x00\x34SFATAL\x00C53300\x00Msorry, too many clients already\x00\x00", "too many clients"},
	"mysql":    {"\x17\x00\x00\x00\xff\x10\x04Too many connections", "Too many connections"},
	"redis":    {"-ERR max number of clients reached\r\n", "max number of clients"},
}

func testDownOrFull(t *testing.T, f *fixture) {
	answer := fullAnswers[f.protocol]
	down := service{name: "down", upstream: freeAddr(t)}
	full := service{name: "full", upstream: peers.StartServer(t, func(c net.Conn) {
		for b := make([]byte, 1024); f.protocol == "postgres"; _, _ = io.WriteString(c, "N") {
			if n, _ := c.Read(b); n != 8 { // not an SSLRequest
				break
			}
		}
		_, _ = io.WriteString(c, answer.bytes)
	})}
	a := f.startAgent(t, harness.Config{}, down, full)
	for s, want := range map[service]string{down: "the upstream for down is unreachable", full: answer.text} {
		for _, way := range []way{ownPort, localPort} {
			c := a.newClient(t, cell{way, s})
			for range 10 { // the server's answer races with the client's request
				if out, _ := c.run(t, f.written); !strings.Contains(out, want) {
					t.Errorf("%s: %s", c.cell, out)
				}
			}
		}
	}
}
