// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/quic-go/quic-go"
)

const (
	// MaxPacket is the largest size of a packet's data, in bytes.
	MaxPacket = 64 << 10
	// MaxDatagram is the largest size of data that travels as one datagram. A larger packet takes a stream.
	MaxDatagram = udpPayload - 38 // quic-go reserves 37 bytes, and the kind takes one

	maxLarge     = 16 // large packets that a link sends at the same time
	largeTimeout = 5 * time.Second
)

// Send queues a packet, which may get lost. It copies data and never blocks. An error means that the packet was not queued. If
// to has no name, a link to its address must be up.
func (m *Mesh) Send(to Peer, kind byte, data []byte) error {
	if len(data) == 0 || len(data) > MaxPacket {
		m.counts.Inc(EventPacketRefused)
		return ErrSize
	}
	if to.Name == "" {
		to.Name = m.nameAt(to.Addr)
	}
	p, err := m.peer(to.Name)
	if err != nil {
		return err
	}
	frame := make([]byte, 0, 1+len(data))
	return p.push(to.Addr, append(append(frame, kind), data...))
}

// nameAt returns the name of the peer with a link to addr, or "".
func (m *Mesh) nameAt(addr string) string {
	for _, l := range m.liveLinks() {
		if l.conn.RemoteAddr().String() == addr {
			return l.name
		}
	}
	return ""
}

// send sends a frame as a datagram if it fits, and otherwise in a stream of its own. So a lost packet does not delay others.
// send blocks while the link is congested.
func (l *link) send(frame []byte) error {
	err := l.conn.SendDatagram(frame)
	if tooLarge := (*quic.DatagramTooLargeError)(nil); errors.As(err, &tooLarge) {
		return l.sendLarge(frame)
	}
	return err
}

// sendLarge opens a stream and writes the frame in the background. It blocks while too many frames are being written.
func (l *link) sendLarge(frame []byte) error {
	ctx, cancel := context.WithTimeout(l.conn.Context(), largeTimeout)
	defer cancel()
	select {
	case l.large <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("send packet: %w", context.Cause(ctx))
	}
	stream, err := l.conn.OpenUniStreamSync(ctx)
	if err != nil {
		<-l.large
		return fmt.Errorf("send packet: %w", err)
	}
	l.open.Add(1)
	write := func() {
		defer func() { <-l.large; l.open.Add(-1) }()
		_ = stream.SetWriteDeadline(time.Now().Add(largeTimeout)) // fails only on a closed stream
		if _, err := stream.Write(frame); err != nil {
			stream.CancelWrite(0)
			l.mesh.counts.Inc(EventPacketUnsent)
			return
		}
		_ = stream.Close() // fails only after CancelWrite
	}
	if !l.mesh.spawn(write) {
		stream.CancelWrite(0)
		<-l.large
		l.open.Add(-1)
		return ErrClosed
	}
	return nil
}

// receive starts the receivers of a link. It returns false if the mesh is closed.
func (m *Mesh) receive(l *link) bool {
	return m.spawn(l.receiveDatagrams) && m.spawn(l.receivePackets) && m.spawn(l.receiveStreams)
}

func (l *link) receiveDatagrams() {
	for {
		frame, err := l.conn.ReceiveDatagram(l.conn.Context())
		if err != nil {
			return // the link is over
		}
		l.deliver(frame)
	}
}

// receivePackets reads each large packet in a goroutine of its own. maxIncomingStreams limits their number.
func (l *link) receivePackets() {
	for {
		stream, err := l.conn.AcceptUniStream(l.conn.Context())
		if err != nil {
			return // the link is over
		}
		if !l.mesh.spawn(func() { l.receiveLarge(stream) }) {
			return
		}
	}
}

func (l *link) receiveLarge(stream *quic.ReceiveStream) {
	l.open.Add(1)
	defer l.open.Add(-1)
	_ = stream.SetReadDeadline(time.Now().Add(largeTimeout)) // fails only on a closed stream
	frame, err := io.ReadAll(io.LimitReader(stream, 1+MaxPacket+1))
	if err != nil || len(frame) > 1+MaxPacket {
		stream.CancelRead(0)
		l.mesh.counts.Inc(EventPacketRefused)
		return
	}
	l.deliver(frame)
}

// deliver passes a frame to Packets, or drops it if the channel is full.
func (l *link) deliver(frame []byte) {
	if len(frame) < 2 {
		l.mesh.counts.Inc(EventPacketRefused)
		return
	}
	packet := Packet{
		From: Peer{Name: l.name, Addr: l.conn.RemoteAddr().String()},
		Kind: frame[0], Data: frame[1:], At: time.Now(),
	}
	select {
	case l.mesh.packets <- packet:
	default:
		l.mesh.counts.Inc(EventPacketUnread)
	}
}
