// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/curfew-proxy/curfew/agent/quota"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

// dial connects to the upstream of the service, within the timeout of the upstream. It does not start TLS.
func (c *conn) dial() (*link, error) {
	ctx, cancel := c.dialing(context.Background(), c.service.Upstream.Timeout)
	defer cancel()
	tcp, err := c.connect(ctx)
	if err != nil {
		return nil, err
	}
	return newUpstreamLink(ctx, tcp, &c.service.Upstream, c)
}

// dialAside opens a connection of the proxy's own for c, which the end of c does not touch. It has the deadline of ctx.
// The owner is for the PROXY header, and may be nil.
func (c *conn) dialAside(ctx context.Context, to *Upstream, address string, o *owner) (wire.Conn, error) {
	tcp, err := dialTCP(ctx, address, nil) // a cancel is part of a kill, and may use the reserve
	if err != nil {
		return nil, err
	}
	l, err := newUpstreamLink(ctx, tcp, to, nil)
	if err == nil && to.ProxyProtocol {
		err = writeProxyHeader(tcp, c, o)
	}
	if err != nil {
		tcp.Close()
		return nil, err
	}
	return l, nil
}

// connect opens the TCP connection to the upstream, and sends the PROXY header.
func (c *conn) connect(ctx context.Context) (*net.TCPConn, error) {
	to := &c.service.Upstream
	tcp, err := dialTCP(ctx, to.Address, leaveReserve)
	if errors.Is(err, quota.ErrReserved) {
		return nil, session.Refuse(session.ReasonTooMany, quota.ErrReserved)
	}
	if err != nil {
		return nil, upstreamRefusal(session.ReasonUpstreamRefused, err)
	}
	c.dialled(tcp)
	if to.ProxyProtocol {
		if err := writeProxyHeader(tcp, c, new(ownerOf(c.session))); err != nil {
			tcp.Close()
			return nil, upstreamRefusal(session.ReasonUpstreamRefused, fmt.Errorf("PROXY header: %w", err))
		}
	}
	return tcp, nil
}

// upstreamRefusal adds a reason to err, which is ReasonUpstreamTimeout after a timeout.
func upstreamRefusal(reason session.Reason, err error) error {
	var ne net.Error
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) ||
		errors.As(err, &ne) && ne.Timeout() {
		reason = session.ReasonUpstreamTimeout
	}
	return session.Refuse(reason, err)
}
