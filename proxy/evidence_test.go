// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"io"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/proxy/internal/wire"
	"github.com/curfew-proxy/curfew/test/kit"
)

// closingRig has an upstream without a login that never answers a query, and ignores cancel requests. It closes the
// connection after the query "close now", and otherwise at the end of its stream. Its connections get the keys in turn.
func closingRig(t *testing.T, keys ...string) (*rig, *statements.List) {
	var logins atomic.Int32
	address := upstream(t, func(c *net.TCPConn) {
		request := make([]byte, 100)
		if n, _ := c.Read(request); string(request[:n]) != pgStartup {
			return
		}
		_, _ = io.WriteString(c, pgMessage('R', "\x00\x00\x00\x00")+pgMessage('K', keys[logins.Add(1)-1])+pgReady)

		if n, _ := c.Read(request); !strings.Contains(string(request[:n]), "close now") {
			_, _ = io.Copy(io.Discard, c)
		}
	})

	var list *statements.List
	r := newRig(t, func(r *rig, c *Config) {
		list = statements.New(statements.Config{Clock: r})
		c.Statements = list
		c.Services = []Service{{Name: "db", Protocol: ProtocolPostgres, TLS12: true, Listen: []string{r.addr("db")},
			Upstream: Upstream{Address: address}}}
	})
	return r, list
}

// Without a login, a closed connection shows the end of a statement only if the server itself can have closed it.
func TestWhichCloseEndsAStatement(t *testing.T) {
	const poolerKey = "\x7f\x00\x12\x34secret12"
	cases := map[string]struct {
		keys   []string // the query is sent on the last connection
		query  string
		mayRun int
	}{
		"the server closes after the client":            {[]string{pgKey}, "slow", 0},
		"a balancer closes at its timeout":              {[]string{pgKey}, "close now", 1},
		"a pooler closes after the client":              {[]string{poolerKey}, "slow", 1},
		"a pooler's ID happens to look like a real one": {[]string{poolerKey, pgKey}, "slow", 1},
	}

	for name, c := range cases {
		for relay, version := range tlsVersions {
			t.Run(name+"/"+relay, func(t *testing.T) {
				r, list := closingRig(t, c.keys...)
				for i, key := range c.keys {
					conn := r.dialVersion("db", version)
					exchange(t, conn, pgStartup, pgMessage('R', "\x00\x00\x00\x00")+pgMessage('K', key)+pgReady)
					if i == len(c.keys)-1 {
						_, _ = io.WriteString(conn, pgMessage('Q', c.query))
					}
					if c.query != "close now" {
						_ = conn.CloseWrite()
					}
					_, _ = io.Copy(io.Discard, conn)
					conn.Close()
				}

				kit.Eventually(t, "the end of the connections", func() bool {
					_, _, released := r.events()
					return len(released) == len(c.keys)
				})
				if got, _ := list.Summary(); got != c.mayRun {
					t.Errorf("%d statements may still run, want %d", got, c.mayRun)
				}
			})
		}
	}
}

// After its first error, a socket reads like one that the server has closed.
func TestAFailedSocketEndsNoStatement(t *testing.T) {
	for errno, want := range map[syscall.Errno]int{syscall.ECONNRESET: 0, syscall.ETIMEDOUT: 1, syscall.ECONNABORTED: 1} {
		c := &conn{proxy: &Proxy{cfg: Config{Clock: newFakes()}}, service: &service{}, handler: fragile{}, record: session.NewConnection(session.ID{}),
			session: new(session.Session)}
		v, err := newConversation(c, wire.Opaque{}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}

		v.serverEnded(false) // the direction that reads can be faster than the one that has got the error
		v.socketFailed(&net.OpError{Op: "write", Err: errno})
		if got, _ := v.running(); got != want {
			t.Errorf("after %v, %d statements may still run, want %d", errno, got, want)
		}
	}
}
