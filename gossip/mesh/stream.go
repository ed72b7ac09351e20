// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
)

const kindTimeout = 2 * time.Second // for the first byte of a stream

// Dial opens a stream to a peer. Without a name it connects to any member at to.Addr, so that a node can find its first
// peers. It returns ErrSelf if that is this node. The caller must close the stream.
func (m *Mesh) Dial(ctx context.Context, to Peer, kind byte) (net.Conn, error) {
	l, err := m.linkTo(ctx, to)
	if _, isReset := errors.AsType[*quic.StatelessResetError](err); isReset {
		l, err = m.linkTo(ctx, to) // an upgrade has replaced the peer's process during the handshake
	}
	if err != nil {
		return nil, fmt.Errorf("dial %s at %s: %w", to.Name, to.Addr, err)
	}
	stream, err := l.conn.OpenStreamSync(ctx)
	if err != nil {
		return nil, fmt.Errorf("open stream: %w", err)
	}
	conn := l.newConn(stream)
	if _, err := stream.Write([]byte{kind}); err != nil {
		_ = conn.Close() // err is more important
		return nil, fmt.Errorf("open stream: %w", err)
	}
	return conn, nil
}

func (m *Mesh) linkTo(ctx context.Context, to Peer) (*link, error) {
	if to.Name == "" {
		to.Name = m.nameAt(to.Addr)
	}
	if to.Name == "" {
		l, err := m.dial(ctx, to.Addr, "")
		if err != nil {
			return nil, err
		}
		return l.peer.connect(ctx, "") // may return an older link
	}
	p, err := m.peer(to.Name)
	if err != nil {
		return nil, err
	}
	return p.connect(ctx, to.Addr)
}

func (l *link) receiveStreams() {
	for {
		stream, err := l.conn.AcceptStream(l.conn.Context())
		if err != nil {
			return // the link is over
		}
		if !l.mesh.spawn(func() { l.receiveStream(stream) }) {
			return
		}
	}
}

// receiveStream reads the kind of a stream and passes the stream on.
func (l *link) receiveStream(stream *quic.Stream) {
	conn := l.newConn(stream)
	_ = stream.SetReadDeadline(time.Now().Add(kindTimeout)) // fails only on a closed stream
	var kind [1]byte
	if _, err := io.ReadFull(stream, kind[:]); err != nil {
		l.refuse(conn)
		return
	}
	_ = stream.SetReadDeadline(time.Time{})
	select {
	case l.mesh.streams <- Stream{From: l.name, Kind: kind[0], Conn: conn}:
	default:
		l.refuse(conn)
	}
}

func (l *link) refuse(conn *streamConn) {
	l.mesh.counts.Inc(EventStreamRefused)
	conn.CancelWrite(quic.StreamErrorCode(codeRefused))
	_ = conn.Close() // nothing was written
}

// quicStream adds the addresses that a net.Conn has to a stream.
type quicStream struct {
	*quic.Stream
	conn *quic.Conn
}

func (s quicStream) LocalAddr() net.Addr  { return s.conn.LocalAddr() }
func (s quicStream) RemoteAddr() net.Addr { return s.conn.RemoteAddr() }

// streamConn is a stream as a net.Conn. Close ends both directions; written data still arrives.
type streamConn struct {
	quicStream
	close func() error
}

func (l *link) newConn(stream *quic.Stream) *streamConn {
	l.open.Add(1)
	return &streamConn{quicStream{stream, l.conn}, sync.OnceValue(func() error {
		defer l.open.Add(-1)
		stream.CancelRead(0)
		return stream.Close()
	})}
}

func (c *streamConn) Close() error { return c.close() }
