// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/proxyheader"
)

// Why connections are refused, beyond the reasons of package session.
const (
	reasonNoProxyHeader  session.Reason = "no-proxy-header" // a trusted load balancer didn't identify the client
	reasonUntrustedProxy session.Reason = "untrusted-proxy" // a PROXY header came from an untrusted address
)

var (
	// errUnnamed refuses a balancer's connection that names no client. If it got the balancer's address, then a
	// balancer that sends no headers would take everybody past rules about the source, and into bound sessions.
	errUnnamed = session.Refuse(reasonNoProxyHeader, errors.New("this address is in trusted_proxies but sent no "+
		"PROXY header that identifies a client: configure the load balancer to send one (HAProxy: send-proxy-v2)"))
	errUntrusted = session.Refuse(reasonUntrustedProxy, proxyheader.ErrUntrusted)
)

// balanced is what the proxy knows about a connection from a trusted load balancer.
type balanced struct {
	// destination is the address to which the client has connected. It is invalid until a header names a client.
	destination netip.AddrPort
}

// unnamed reports whether the connection comes from a balancer, and has no client's address. Only health checks are
// served on it.
func (c *conn) unnamed() bool { return c.via != nil && !c.via.destination.IsValid() }

// destination returns the address to which the client has connected.
func (c *conn) destination() netip.AddrPort {
	if c.via != nil && !c.unnamed() {
		return c.via.destination
	}
	return c.local
}

// readHeader reads the PROXY header of a balancer, if there is one. It then exchanges the connection's slot for one
// that counts for the client. The socket stays the balancer's, and the kernel knows only that.
func (c *conn) readHeader() error {
	c.setDeadline(time.Now().Add(c.proxy.cfg.Limits.Handshake))
	h, err := proxyheader.Read(c.client)
	switch {
	case err == nil, errors.Is(err, proxyheader.ErrNone):
	case isClose(err):
		return errCheck
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("%w; waited %v", errUnnamed, c.proxy.cfg.Limits.Handshake)
	default:
		return session.Refuse(session.ReasonHandshake, err)
	}
	c.setDeadline(time.Time{})
	if h.Source.IsValid() && h.Source != c.source { // a health check with version 1 names its own socket
		c.source, c.via.destination = h.Source, h.Destination
	}
	c.settle()
	return c.takeSlot(c.proxy.slots)
}

// namedConn is a balancer's connection with the address of the client. HTTP servers take the source from it.
type namedConn struct {
	net.Conn
	source *net.TCPAddr
}

func (c namedConn) RemoteAddr() net.Addr { return c.source }

// records returns the client's stream for crypto/tls.
func (c *conn) records() *recordConn {
	in := newRecordConn(c.sock)
	if c.via != nil {
		in.Conn = namedConn{in.Conn, net.TCPAddrFromAddrPort(c.source)}
	}
	return in
}
