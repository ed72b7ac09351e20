// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	maxJoins    = 8 // at a time
	joinRate    = 2 // a second
	joinBurst   = 16
	joinTimeout = 15 * time.Second
	joinLinger  = 2 * time.Second
)

// JoinConn is a connection between a node without a certificate and a member.
type JoinConn struct {
	quicStream
	member  bool // this node is the member
	release func() error
}

// Close ends the connection. The member first waits up to two seconds for the other node to close it, because that node
// reads the last message.
func (c *JoinConn) Close() error {
	if c.member {
		_ = c.Stream.Close() // fails only if the stream has ended
		wait.For(c.conn.Context(), joinLinger)
	}
	return c.release()
}

// answerJoin serves a node without a certificate.
func (m *Mesh) answerJoin(conn *quic.Conn) {
	a := conn.Context().Value(attemptKey{}).(*attempt)
	closing := func() error { return conn.CloseWithError(codeClosing, "done") }
	defer closing()
	defer m.joins.Add(-1)
	if m.joins.Add(1) > maxJoins || !m.joinRate.Allow() {
		m.settle(a, EventJoinRefused)
		return
	}
	m.settle(a, EventJoinAccepted)
	ctx, cancel := context.WithTimeout(m.ctx, joinTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = closing() })()
	stream, err := conn.AcceptStream(ctx)
	if err != nil {
		return // the other node has gone
	}
	c := &JoinConn{quicStream: quicStream{stream, conn}, member: true, release: closing}
	deadline, _ := ctx.Deadline()
	_ = stream.SetDeadline(deadline) // fails only on a closed stream
	m.cfg.Join(ctx, c)
	_ = c.Close() // the other node may have closed it
}

// DialJoin connects a node without a certificate to the member at addr. verify gets the certificates of the member, its own
// first, and must accept them. The caller must close the connection. ctx limits only the dial.
func DialJoin(ctx context.Context, addr string, verify func(chain []*x509.Certificate) error) (_ *JoinConn, err error) {
	at, err := resolve(ctx, addr)
	if err != nil {
		return nil, err
	}
	socket, err := net.ListenUDP("udp", nil)
	if err != nil {
		return nil, fmt.Errorf("dial: %w", err)
	}
	defer func() {
		if err != nil {
			_ = socket.Close() // err is more important
		}
	}()
	conf := newTLS(protocolJoin, func(state tls.ConnectionState) error { return verify(state.PeerCertificates) })
	conn, err := quic.Dial(ctx, socket, at, conf, baseConfig())
	if err != nil {
		return nil, dialError(err)
	}
	stream, err := conn.OpenStreamSync(ctx)
	if err != nil {
		return nil, fmt.Errorf("open stream: %w", err)
	}
	return &JoinConn{quicStream: quicStream{stream, conn}, release: func() error {
		return errors.Join(conn.CloseWithError(codeClosing, "done"), socket.Close())
	}}, nil
}
