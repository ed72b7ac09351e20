// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/internal/session"
)

// ServeDrill relays a connection of a drill to an upstream, and closes it at its end. The client speaks TLS, and needs
// no key. From the handshake on, the connection takes the way of any other, except that no rule applies to it.
// ServeDrill does not wait. It refuses all sessions but those of a drill.
func (p *Proxy) ServeDrill(client *net.TCPConn, s session.Session, upstream netip.AddrPort) error {
	if s.Method != session.MethodDrill {
		client.Close()
		return fmt.Errorf("session %s is not a drill session", s.ID.Short())
	}

	target := Service{Name: session.DrillService, Upstream: Upstream{Address: upstream.String()}}
	p.accepted(client, &binding{kind: dedicated, service: newService(target, new(atomic.Int64), &p.routes), drill: &s})
	return nil
}
