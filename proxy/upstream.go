// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
)

// dial connects to the upstream of the service, within the timeout of the upstream, and returns its leg.
func (c *conn) dial() (leg, error) {
	to := &c.service.Upstream
	ctx, cancel := c.dialing(context.Background(), to.Timeout)
	defer cancel()
	tcp, err := c.connect(ctx)
	if err != nil {
		return nil, err
	}
	sock, err := newSocket(tcp)
	if err != nil {
		return nil, err
	}
	if to.TLS == nil {
		return &plainLeg{sock: sock}, nil
	}
	l, err := c.dialTLS(ctx, sock)
	if err != nil {
		return nil, upstreamRefusal(session.ReasonUpstreamTLS, err)
	}
	return l, nil
}

// connect opens the TCP connection to the upstream, and sends the PROXY header.
func (c *conn) connect(ctx context.Context) (*net.TCPConn, error) {
	to := &c.service.Upstream
	tcp, err := dialTCP(ctx, to.Address)
	if err != nil {
		return nil, upstreamRefusal(session.ReasonUpstreamRefused, err)
	}
	c.dialled(tcp)
	if to.ProxyProtocol {
		if _, err := tcp.Write(proxyHeader(c)); err != nil {
			tcp.Close()
			return nil, upstreamRefusal(session.ReasonUpstreamRefused, fmt.Errorf("PROXY header: %w", err))
		}
	}
	return tcp, nil
}

// dialTLS makes a TLS handshake with the upstream, until the deadline of ctx.
func (c *conn) dialTLS(ctx context.Context, sock *socket) (leg, error) {
	until, _ := ctx.Deadline()
	c.setUpstreamDeadline(until)
	in := newRecordConn(sock)
	if request := c.service.protocol.requestTLS; request != nil {
		if err := request(c, in); err != nil {
			return nil, err
		}
	}
	var s secrets
	config := c.service.Upstream.TLS.Clone()
	config.KeyLogWriter = &s
	config.DynamicRecordSizingDisabled = true
	conn := tls.Client(in, config)
	if err := conn.Handshake(); err != nil {
		return nil, err
	}
	c.setUpstreamDeadline(time.Time{})
	return s.takeOver(conn, in, true)
}

func (c *conn) setUpstreamDeadline(t time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause == nil {
		_ = c.upstream.SetDeadline(t) // fails on a closed socket only
	}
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
