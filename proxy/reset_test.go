// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"net"
	"testing"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// The upstream has reset its connection, and the client does not read the rest.
func TestGoodbyeDoesNotWaitForLastBytes(t *testing.T) {
	for name, version := range tlsVersions {
		t.Run(name, func(t *testing.T) {
			address := upstream(t, func(c *net.TCPConn) {
				_, _ = c.Read(make([]byte, 1))
				_, _ = c.Write(make([]byte, 400<<10)) // more than the client's buffer, and less than the proxy's
				tcpstate.AwaitDelivery(func() (tcpstate.State, bool) { return tcpstate.Of(c), false })
				_ = c.SetLinger(0)
			})
			r := newRig(t, func(r *rig, c *Config) {
				c.Services = []Service{{Name: "box", Listen: []string{r.addr("box")}, Protocol: ProtocolSSH, TLS12: true,
					Upstream: Upstream{Address: address}}}
			})
			_, _ = r.dialVersion("box", version).Write([]byte("x"))
			var c *conn
			kit.Eventually(t, "the relay has written everything", func() bool {
				_, relayed, _ := r.events()
				if len(relayed) == 0 {
					return false
				}
				c = relayed[0].Connection.Relay.(*conn)
				c.mu.Lock()
				defer c.mu.Unlock()
				return c.started != nil && c.started.written[clientEnd].Load()
			})
			c.Goodbye(session.Refuse(session.ReasonPolicy, nil), func(bool) {})
			kit.Eventually(t, "the connection ends", func() bool { return r.proxy.Connections() == 0 })
		})
	}
}
