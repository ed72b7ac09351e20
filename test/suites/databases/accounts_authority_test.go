// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"context"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

const notTrusted = "the server for untrusted doesn't trust Curfew's CA. Contact your administrator."

func testRotationCutsNothing(t *testing.T, f *accountFixture) {
	f.wantNothingCut(t, func(c *client) { f.rotate(t, c) })
}

// testUpgradeCutsNothing has a rotation, too. So the old process needs a certificate from the new one.
func testUpgradeCutsNothing(t *testing.T, f *accountFixture) {
	f.wantNothingCut(t, func(c *client) {
		c.agent.Upgrade(t)
		c.wantAccount(t, owner)
		f.rotate(t, c)
	})
}

// wantNothingCut has an event at a new agent while one connection is idle and another one writes. Then a kill must
// cancel the write. After a rotation, the server refuses the certificate that the connection has logged in with.
func (f *accountFixture) wantNothingCut(t *testing.T, event func(*client)) {
	t.Helper()
	s := f.trusted
	s.authority = filepath.Join(t.TempDir(), "db.authority") // a copy, which the event may replace
	writeFile(t, s.authority, kit.ReadFile(t, f.trusted.authority))
	c := f.startAgent(t, harness.Config{}, s).newStaff(t, cell{ownPort, s}, dba).asking(owner)
	idle := c.stay(t)
	wantKillCancels(t, c, func() {
		event(c)
		idle.wantOpen(t)
	})
}

// rotate replaces the authority of the client's service. The client must get in after each step.
func (f *accountFixture) rotate(t *testing.T, c *client) {
	t.Helper()
	next := newAuthority(t)
	public := func(authority string) string { return f.show(t, authority, "/"+peers.AuthorityFile)["authority"] }
	t.Cleanup(f.trusting.Edit(t, peers.AuthorityFile, func(text string) string { return text + public(next) }))
	c.wantAccount(t, owner)

	writeFile(t, c.service.authority, kit.ReadFile(t, next))
	c.agent.reload(t, c.service)
	c.wantAccount(t, owner)

	f.trusting.Edit(t, peers.AuthorityFile, func(text string) string {
		return strings.Replace(text, public(f.trusted.authority), "", 1)
	})
	c.wantAccount(t, owner)
	f.interns[0].wantRefusal(t, "doesn't trust") // it has the old authority
	f.agent.reload(t, f.trusted, f.untrusted)    // ends its pause after that refusal
}

func testUntrustedAuthorityIsExplained(t *testing.T, f *accountFixture) {
	for _, way := range []way{ownPort, localPort} {
		f.agent.newStaff(t, cell{way, f.untrusted}, intern).wantRefusal(t, notTrusted)
	}
}

// testUntrustedAuthorityDoesNotBlockTheGateway has more failed logins than the default of max_connect_errors.
func testUntrustedAuthorityDoesNotBlockTheGateway(t *testing.T, f *accountFixture) {
	const attempts = 150
	neighbour := f.directClient() // on the gateway's host
	neighbour.setAddr(f.trusting.RemoteAddr)
	defer f.admin().mustRun(t, "SET GLOBAL host_cache_size = 128") // empties the cache
	for name, atOnce := range map[string]int{"one by one": 1, "all at once": attempts} {
		t.Run(name, func(t *testing.T) {
			a := f.startAgent(t, harness.Config{Extra: manyHandshakes}, f.untrusted)
			db := goDriver(t, a.newStaff(t, cell{ownPort, f.untrusted}, intern))
			ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
			defer cancel()
			var clients sync.WaitGroup
			for range atOnce {
				clients.Go(func() {
					for range attempts / atOnce {
						if err := db.PingContext(ctx); err == nil || !strings.Contains(err.Error(), notTrusted) {
							t.Errorf("got %v, want %q", err, notTrusted)
							return
						}
					}
				})
			}
			clients.Wait()
			neighbour.wantAccount(t, peers.Alice.User)
		})
	}

	// This shows that the server would block the gateway.
	for range attempts {
		conn := &mysqlConn{rawConn: neighbour.dial(t)}
		conn.read()
		conn.check(conn.Conn.(*net.TCPConn).CloseWrite())
		_, _ = probe.ReadToEnd(t, conn) // until the server has closed, in whatever way
	}
	neighbour.wantRefusal(t, "is blocked because of many connection errors")
}

const manyHandshakes = "limits: {unauthenticated: 1024, unauthenticated_per_source: 1024, handshake_timeout: 1m}\n"
