// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"golang.org/x/time/rate"

	"github.com/curfew-proxy/curfew/proxy/protocol/proxyheader"
)

// SkipHeaders returns a listener that drops the PROXY headers of trusted addresses, and refuses those of others. L must
// return TCP connections. It is for servers that do not use the client's address, and limit the time of a read.
func SkipHeaders(l net.Listener, trusted func(netip.Addr) bool, log *slog.Logger) net.Listener {
	return &headerListener{Listener: l, trusted: trusted, log: log,
		logging: rate.Sometimes{Interval: 10 * time.Second}}
}

type headerListener struct {
	net.Listener
	trusted func(netip.Addr) bool
	log     *slog.Logger
	logging rate.Sometimes
}

func (l *headerListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &headerConn{Conn: c, listener: l}, nil
}

// skip takes the header from a connection, if it has one.
func (l *headerListener) skip(c *net.TCPConn) error {
	source := c.RemoteAddr().(*net.TCPAddr).AddrPort()
	_, err := proxyheader.Read(c)
	switch {
	case errors.Is(err, proxyheader.ErrNone):
		return nil
	case err != nil && !errors.Is(err, proxyheader.ErrInvalid): // closed, or too slow
		return err
	case !l.trusted(source.Addr()):
		err = proxyheader.ErrUntrusted
	}
	if err != nil {
		l.logging.Do(func() { l.log.Warn("connection refused", "address", l.Addr(), "source", source, "error", err) })
	}
	return err
}

// headerConn skips the header in its first Read, so that Accept does not wait.
type headerConn struct {
	net.Conn
	listener *headerListener // nil after the first Read
	err      error           // about the header
}

func (c *headerConn) Read(p []byte) (int, error) {
	if c.listener != nil {
		c.err, c.listener = c.listener.skip(c.Conn.(*net.TCPConn)), nil
	}
	if c.err != nil {
		return 0, c.err
	}
	return c.Conn.Read(p)
}
