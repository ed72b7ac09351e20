// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/quota"
	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/service/protocols"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// A connector dials the gateway's port, and its socket later becomes the upstream's socket of one connection. So the
// kernel ends it like any other. Package dialout has the protocol.

// Connectors holds the connections of connectors until they are needed. Implementations are safe for concurrent use.
type Connectors interface {
	// Certificate returns the one to show to a connector, or an error if that wants another node.
	Certificate(*tls.ClientHelloInfo) (*tls.Certificate, error)
	// Accept talks to a connector, whose certificate is not verified and can be nil. Calling keep hands the connection
	// over. If keep is nil, the proxy closes it.
	Accept(conn net.Conn, leaf *x509.Certificate, source netip.AddrPort) (keep func(), err error)
	// Dial returns a connection from Accept or Proxy.ResumeConnector, which now leads to an upstream.
	Dial(context.Context, ConnectorDial) (net.Conn, ConnectorRoute, error)
	// Away reports whether a dial with a route is known to fail now. It does not block.
	Away(connector string, route ConnectorRoute) bool
}

// ConnectorDial asks a connector for an upstream.
type ConnectorDial struct {
	Connector, Upstream string
	Route               ConnectorRoute // of an earlier connection, for a cancel; zero: any
	Pause               time.Duration  // see Service.PauseTimeout
	Database            bool           // the proxy follows its statements
	Passthrough         bool           // a reset of the server arrives as an end of its stream
	// Login is the same for all of a session's connections to a service with Service.TracksLogins. Otherwise it is empty.
	Login       string
	SpareShared bool // as in Service
}

// ConnectorRoute says which of the connectors with one name has reached which server.
type ConnectorRoute struct {
	Instance, Server string
	Login            session.ConnectorLogin `json:"-"`
}

// spareProbes notice a connector that has lost power within 40 s. Its own probes come first, so there are none at rest.
var spareProbes = net.KeepAliveConfig{Enable: true, Idle: 25 * time.Second, Interval: 5 * time.Second, Count: 3}

// connectorConfig returns the TLS configuration for a connector.
func (p *Proxy) connectorConfig(hello *tls.ClientHelloInfo, keys *secrets) (*tls.Config, error) {
	own, err := p.cfg.Connectors.Certificate(hello)
	if err != nil {
		return nil, errCheck // it tries again, until the balancer chooses the right node
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*own},
		ClientAuth: tls.RequestClientCert, NextProtos: []string{dialout.ALPN}, KeyLogWriter: keys,
		SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true}, nil
}

// connectorLink returns the link to a connector after its handshake, and its certificate or nil.
func connectorLink(conn *tls.Conn, in *recordConn, keys *secrets) (l *link, leaf *x509.Certificate, err error) {
	if chain := conn.ConnectionState().PeerCertificates; len(chain) > 0 {
		leaf = chain[0]
	}
	in.sock.toConnector = true
	l = &link{Conn: in.sock.tcp}
	l.leg, err = keys.takeOver(conn, in, false)
	return l, leaf, err
}

// serveConnector gives a connection to Config.Connectors. It counts as a stranger's until the connector is admitted.
func (h *handshake) serveConnector(conn *tls.Conn, in *recordConn) error {
	c := h.conn
	if err := c.checkDescriptor(quota.Service); err != nil {
		return err
	}
	l, leaf, err := connectorLink(conn, in, &h.secrets)
	if err := errors.Join(err, c.client.SetKeepAliveConfig(spareProbes)); err != nil {
		return err
	}
	l.spare, _ = l.leg.(*tls13Leg)
	keep, err := c.proxy.cfg.Connectors.Accept(l, leaf, c.source)
	if isClose(err) { // it has reached this node at another address first
		return errCheck
	} else if err != nil {
		return session.Refuse(session.ReasonConnectorRefused, err)
	}
	c.leave()
	if keep == nil {
		c.close()
	} else {
		keep()
	}
	return nil
}

// ResumeConnector answers the handshake of a connector on a socket from another process. The caller must check the
// certificate, which can be nil, and must close the socket after an error.
func (p *Proxy) ResumeConnector(ctx context.Context, tcp *net.TCPConn) (net.Conn, *x509.Certificate, error) {
	sock, err := newSocket(tcp)
	if err != nil {
		return nil, nil, err
	}
	in, keys := newRecordConn(sock), new(secrets)
	conn := tls.Server(in, &tls.Config{
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			sock.takesFillers = takesFillers(hello)
			return p.connectorConfig(hello, keys)
		}})
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, nil, err
	}
	return connectorLink(conn, in, keys)
}

// dialConnector is dialUpstream for the service of a connector. Login is as in ConnectorDial.
func (p *Proxy) dialConnector(ctx context.Context, s *service, route ConnectorRoute, login string) (*link, error) {
	needsResets := protocols.Named(s.Protocol).NeedsResets // see closedByUpstream
	conn, route, err := p.cfg.Connectors.Dial(ctx, ConnectorDial{Connector: s.connector, Upstream: s.Upstream.Address,
		Route: route, Pause: s.PauseTimeout, Database: s.newHandler != nil, Passthrough: needsResets,
		Login: login, SpareShared: s.SpareShared})
	if err != nil {
		return nil, err
	}
	l := conn.(*link)
	l.route = &route
	l.spare = nil
	return l, nil
}

// closeTimeout is how long the end of a stream may wait for room in a connector's socket.
const closeTimeout = 100 * time.Millisecond

// connectorStream is a link to a connector for package web. Its Close ends the stream in order, as that of a socket does.
type connectorStream struct{ *legConn }

func newConnectorStream(l *link) connectorStream {
	return connectorStream{&legConn{Conn: l.Conn, leg: l.leg, head: l.unread}}
}

func (s connectorStream) SetWriteDeadline(t time.Time) error { return s.Conn.SetWriteDeadline(t) }

func (s connectorStream) Close() error {
	if s.SetWriteDeadline(time.Now().Add(closeTimeout)) == nil {
		_ = s.leg.closeWrite() // the application then sees a reset
	}

	// An unread close_notify would turn the close into a reset. Without a FIN before that, the connector drops what
	// the application has not read yet.
	_ = tcpstate.Socket(s.Conn).CloseWrite() // the socket may be closed
	return s.Conn.Close()
}
