// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/test/kit"
)

// closingRig has an upstream without a login that ignores cancel requests. It closes the connection at the query
// "close", and otherwise at the end of its stream. Before that, it answers the query "finish". With slowCancels, a
// cancel request is confirmed only after that close.
func closingRig(t *testing.T, slowCancels bool) (*rig, *statements.List) {
	closed := make(chan struct{})
	address := upstream(t, func(c *net.TCPConn) {
		request := make([]byte, 100)
		if n, _ := c.Read(request); string(request[:n]) != pgStartup {
			if slowCancels {
				<-closed
			}
			return
		}
		defer close(closed)
		_, _ = io.WriteString(c, pgWelcome)

		n, _ := c.Read(request)
		query := string(request[:n])
		if query != pgMessage('Q', "close") {
			_, _ = io.Copy(io.Discard, c)
		}
		if query == pgMessage('Q', "finish") {
			_, _ = io.WriteString(c, pgMessage('C', "")+pgReady)
		}
	})

	r := newRig(t, func(r *rig, c *Config) {
		c.Services = []Service{{Name: "db", Protocol: ProtocolPostgres, TLS12: true, Listen: []string{r.addr("db")},
			Upstream: Upstream{Address: address, Timeout: time.Minute}}}
	})
	return r, r.proxy.cfg.Statements
}

// expectListed checks the list once the only connection and its cancel have ended.
func (r *rig) expectListed(list *statements.List, mayRun, notVisible int) {
	r.t.Helper()
	kit.Eventually(r.t, "the end of the connection", func() bool { return r.proxy.Connections() == 0 })

	running, _ := list.Summary()
	hidden := list.NotVisible(func(*session.Session, api.RunningStatement) bool { return true })
	if running != mayRun || len(hidden) != notVisible {
		r.t.Errorf("%d statements may still run, and %d are not visible", running, len(hidden))
	}
}

// A balancer or a pooler closes connections whose statements go on: at its timeout, or because the client has.
func TestOnlyAnAnswerEndsAStatement(t *testing.T) {
	for query, notVisible := range map[string]int{"finish": 0, "close": 1, "close after the client": 1} {
		for relay, version := range tlsVersions {
			t.Run(query+"/"+relay, func(t *testing.T) {
				r, list := closingRig(t, false)
				conn := r.dialVersion("db", version)
				pgLogIn(t, conn)
				_, _ = io.WriteString(conn, pgMessage('Q', query))
				if query != "close" {
					_ = conn.CloseWrite()
				}
				_, _ = io.Copy(io.Discard, conn)
				conn.Close()

				r.expectListed(list, 0, notVisible)
			})
		}
	}
}

// The statement has outlasted its cancel, and the close only answers the proxy's own.
func TestABalancerThatClosesAfterAKillShowsNothing(t *testing.T) {
	for name, c := range map[string]struct {
		request     string
		slowCancels bool
	}{
		"query":             {pgMessage('Q', "stubborn"), false},
		"slow cancels":      {pgMessage('Q', "stubborn"), true},
		"Execute and Flush": {pgMessage('B', "\x00") + pgMessage('E', "") + "H\x00\x00\x00\x04", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, list := closingRig(t, c.slowCancels)
			conn := r.dial("db")
			pgLogIn(t, conn)
			_, _ = io.WriteString(conn, c.request)

			_, relayed, _ := r.events()
			kit.Eventually(t, "the statement", relayed[0].Connection.Activity.Pending)
			if got := r.kill(); got.MayRun != 1 {
				t.Errorf("%+v", got)
			}
			r.expectListed(list, 1, 0)
		})
	}
}

// Without a key there is no cancel. But a short statement needs none, because its answer still arrives.
func TestAnAnswerAfterAFailedCancelCounts(t *testing.T) {
	const welcome = "R\x00\x00\x00\x08\x00\x00\x00\x00"
	ending := make(chan bool)
	address := upstream(t, func(c *net.TCPConn) {
		request := make([]byte, 100)
		for _, answer := range []string{welcome + pgReady, pgMessage('N', "")} {
			_, _ = c.Read(request)
			_, _ = io.WriteString(c, answer)
		}

		<-ending
		time.Sleep(2 * lastChance) // the statement's work
		_, _ = io.WriteString(c, pgMessage('C', "")+pgReady)
	})
	r := newRig(t, func(r *rig, c *Config) {
		c.Services = []Service{{Name: "db", Protocol: ProtocolPostgres, Listen: []string{r.addr("db")},
			Upstream: Upstream{Address: address}}}
	})

	conn := r.dial("db")
	exchange(t, conn, pgStartup, welcome+pgReady)
	exchange(t, conn, pgMessage('Q', "short"), pgMessage('N', ""))

	_, relayed, _ := r.events()
	result := make(chan session.Statements, 1)
	relayed[0].Connection.Relay.(session.Canceller).Cancel(func(s session.Statements) { result <- s })
	r.told()
	close(ending)
	if got := <-result; got != (session.Statements{Finished: 1}) {
		t.Errorf("%+v", got)
	}
}

// After its first error, a socket reads like one that the server has closed.
func TestAFailedSocketEndsNoStatement(t *testing.T) {
	failing := func(errno syscall.Errno) func(*conversation) {
		return func(v *conversation) { v.socketFailed(&net.OpError{Op: "write", Err: errno}) }
	}
	ending := func(cut bool) func(*conversation) { return func(v *conversation) { v.serverEnded(cut) } }
	longAfter := func(sender int) func(*conversation) {
		return func(v *conversation) {
			v.lastSender = sender
			v.lastSent = v.lastSent.Add(-time.Minute)
		}
	}
	type events = []func(*conversation)

	for name, c := range map[string]struct {
		connector string
		events    events
		mayRun    int
	}{
		"the server resets":              {"", events{failing(syscall.ECONNRESET)}, 0},
		"the server closes, then resets": {"", events{failing(syscall.EPIPE), ending(false)}, 0},
		"a write meets the own shutdown": {"", events{failing(syscall.EPIPE)}, 1},
		"the read is before the timeout": {"", events{ending(false), failing(syscall.ETIMEDOUT)}, 1},
		"the socket is destroyed":        {"", events{failing(syscall.ECONNABORTED), ending(false)}, 1},
		"the proxy resets it":            {"", events{(*conversation).disconnecting, failing(syscall.ECONNRESET)}, 1},
		"an idle connection is closed":   {"", events{longAfter(upstreamEnd), ending(false)}, 0},
		"a balancer gives up a request":  {"", events{longAfter(clientEnd), ending(false)}, 1},
		"a connector passes on the end":  {"far", events{failing(syscall.ECONNRESET), ending(false)}, 0},
		"a connector resets":             {"far", events{failing(syscall.ECONNRESET)}, 1},
		"a connector is lost with a FIN": {"far", events{ending(true)}, 1},
	} {
		passthrough := &conn{proxy: &Proxy{cfg: Config{Clock: newFakes(), Statements: statements.New(statements.Config{Clock: newFakes()})}}, service: &service{connector: c.connector},
			handler: fragile{}, record: session.NewConnection(session.ID{}), session: new(session.Session)}
		v, err := newConversation(passthrough, wire.Opaque{}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}

		for _, happen := range c.events {
			happen(v)
		}
		if got, _ := v.running(); got != c.mayRun {
			t.Errorf("%s: %d statements may still run, want %d", name, got, c.mayRun)
		}
	}
}

// earlySender is a tracker with one running statement.
type earlySender struct {
	wire.Tracker
	doubtful bool
}

func (s earlySender) MaySendBeforeCommit() bool { return s.doubtful }
func (earlySender) SendsBeforeCommit() bool     { return false }

func TestAKillDoesNotWaitForADoubtfulStatement(t *testing.T) {
	for _, tc := range []struct{ doubtful, byAgent, waits bool }{
		{true, true, false}, {true, false, true}, {false, true, true},
	} {
		talk := &conversation{tracker: earlySender{doubtful: tc.doubtful}}
		if wait := talk.answerTime(0, tc.byAgent); (wait > 0) != tc.waits {
			t.Errorf("%+v: %v", tc, wait)
		}
	}
}
