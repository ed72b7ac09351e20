// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/curfew-proxy/curfew/internal/net/quota"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// dial connects to the upstream of the service, within the timeout of the upstream. It does not start TLS.
func (c *conn) dial() (*link, error) {
	ctx, cancel := c.dialing(context.Background(), c.service.Upstream.Timeout)
	defer cancel()
	return c.connect(ctx)
}

// dialUpstream returns a link to the upstream of a service, without TLS and with the deadline of ctx. If same is not
// nil, it leads to the server of that connection: a name could lead to another one. Login is as in ConnectorDial,
// and control as for dialTCP.
func (p *Proxy) dialUpstream(ctx context.Context, s *service, same *conn, login string,
	control dialControl) (l *link, err error) {
	switch {
	case s.connector != "" && same != nil:
		l, err = p.dialConnector(ctx, s, *same.route, "")
	case s.connector != "":
		l, err = p.dialConnector(ctx, s, ConnectorRoute{}, login)
	case same != nil:
		l, err = dialDirect(ctx, same.server.String(), control)
	default:
		l, err = dialDirect(ctx, s.Upstream.Address, control)
	}
	if err != nil {
		return nil, err
	}
	until, _ := ctx.Deadline()
	l.upstream = &s.Upstream
	return l, l.SetDeadline(until) // fails on a closed socket only
}

func dialDirect(ctx context.Context, address string, control dialControl) (*link, error) {
	tcp, err := dialTCP(ctx, address, control)
	if err != nil {
		return nil, err
	}
	sock, err := newSocket(tcp) // fails on a closed socket only
	return &link{Conn: tcp, leg: &plainLeg{sock: sock}}, err
}

// dialAside opens a connection of the proxy's own for c, which the end of c does not touch. Same is as for dialUpstream.
// The owner is for the PROXY header, and may be nil.
func (c *conn) dialAside(ctx context.Context, s *service, same *conn, o *owner) (wire.Conn, error) {
	l, err := c.proxy.dialUpstream(ctx, s, same, "", nil) // a cancel is part of a kill, and may use the reserve
	if err != nil {
		return nil, err
	}
	if s.Upstream.ProxyProtocol {
		if err := writeProxyHeader(l, c, o); err != nil {
			l.Close()
			return nil, err
		}
	}
	return l, nil
}

// connect opens the connection to the upstream, and sends the PROXY header. The link has the deadline of ctx.
func (c *conn) connect(ctx context.Context) (*link, error) {
	var login string
	if c.service.TracksLogins {
		login = c.session.ID.String() + " " + c.service.Name
	}

	l, err := c.proxy.dialUpstream(ctx, c.service, nil, login, leaveReserve)
	if errors.Is(err, quota.ErrReserved) {
		return nil, session.Refuse(session.ReasonTooMany, quota.ErrReserved)
	}
	if err != nil {
		return nil, upstreamRefusal(session.ReasonUpstreamRefused, err)
	}
	c.dialled(l)
	if c.service.Upstream.ProxyProtocol {
		if err := writeProxyHeader(l, c, new(ownerOf(c.session))); err != nil {
			l.Close()
			return nil, upstreamRefusal(session.ReasonUpstreamRefused, fmt.Errorf("PROXY header: %w", err))
		}
	}
	return l, nil
}

// upstreamRefusal adds a reason to err, which is ReasonUpstreamTimeout after a timeout.
func upstreamRefusal(reason session.Reason, err error) error {
	if session.ReasonOf(err) == session.ReasonConnectorAway {
		return err
	}
	var ne net.Error
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) ||
		errors.As(err, &ne) && ne.Timeout() {
		reason = session.ReasonUpstreamTimeout
	}
	return session.Refuse(reason, err)
}
