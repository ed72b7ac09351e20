// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// trackerOracle has the scripts of a protocol. Their clients share no code with the trackers.
type trackerOracle struct {
	scripts []script
	view    string // prints "blocked_clients:N" if the server runs N statements of the scripts
}

// script is what a client does on one connection. Only a kill shows what a tracker thinks, and it ends the connection.
// So a list of statements makes one script for each statement, which stops after it.
type script struct {
	name string
	// play returns when the server has answered all. With block, a statement that never ends follows in a pipeline.
	play func(t *testing.T, c *client, block bool)
	lost bool // no tracker can follow it
	runs bool // it stops within a statement
	held bool // the server would not run another statement now, so it is not played with block
}

// scriptsPerKill is how many cancels a service runs at once.
const scriptsPerKill = 32

// testTracker compares the statements that a kill reports with the server's own view. Scripts share a kill to save time.
// After a difference, each is played alone.
func testTracker(t *testing.T, f *fixture) {
	o := map[string]func(*testing.T, *fixture) trackerOracle{
		"mysql": mysqlOracle, "postgres": postgresOracle, "redis": redisOracle,
	}[f.protocol](t, f)
	for _, block := range []bool{false, true} {
		scripts := slices.DeleteFunc(slices.Clone(o.scripts), func(s script) bool { return block && (s.held || s.runs) })
		for batch := range slices.Chunk(scripts, scriptsPerKill) {
			if t.Run(fmt.Sprint("block=", block), func(t *testing.T) { o.compare(t, f, block, batch...) }) {
				continue
			}
			if block {
				return // a statement that the kill has missed would spoil the server's view
			}
			for _, s := range batch {
				t.Run(s.name, func(t *testing.T) { o.compare(t, f, block, s) })
			}
		}
	}
}

func (o trackerOracle) compare(t *testing.T, f *fixture, block bool, scripts ...script) {
	c := f.newClient(t, cell{ownPort, plainService})
	running, lost := 0, 0
	for _, s := range scripts {
		t.Log(s.name)
		s.play(t, c, block)
		if block || s.runs {
			running++
		}
		if s.lost {
			lost++
		}
	}
	f.waitAnswer(t, o.view, fmt.Sprint("blocked_clients:", running))
	kill, _ := c.agent.KillJSON(t, c.session)
	// On a slow machine, a cancel counts as "may still run", and succeeds later.
	if kill.StatementsCancelled+kill.StatementsMayRun != max(running, lost) || kill.StatementsMayRun < lost {
		t.Errorf("the server runs %d statements, and %d connections cannot be followed; the kill says %q",
			running, lost, kill.Statements())
	}
	if running > 0 {
		f.waitAnswer(t, o.view, "blocked_clients:0")
	}
}

// rawConn is a connection whose errors end the test.
type rawConn struct {
	net.Conn
	t *testing.T
}

func (c *client) dial(t *testing.T) *rawConn {
	conn := kit.Must(net.Dial("tcp", net.JoinHostPort(c.host, c.port)))(t)
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(2 * harness.Timeout)) // it is open
	return &rawConn{conn, t}
}

func (r *rawConn) startTLS(c *client) {
	pair, err := tls.LoadX509KeyPair(c.keyFile("cert.pem"), c.keyFile("key.pem"))
	r.check(err)
	r.Conn = tls.Client(r.Conn, &tls.Config{Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true,
		CurvePreferences: []tls.CurveID{tls.X25519}})
}

func (r *rawConn) check(err error) {
	kit.Check(r.t, err)
}

func (r *rawConn) send(text string) {
	_, err := io.WriteString(r, text)
	r.check(err)
}

func (r *rawConn) take(n int) []byte {
	b := make([]byte, n)
	_, err := io.ReadFull(r, b)
	r.check(err)
	return b
}
