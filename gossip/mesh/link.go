// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
)

const (
	helloTimeout = 2 * time.Second
	dialTimeout  = 5 * time.Second // handshake and hello

	drainQuiet = time.Second      // a replaced link ends after so long without a stream
	drainLimit = 15 * time.Second // and after this time in any case
)

// link is a connection to a peer.
//
//	handshake ──> hello ──> adopted by its peer ──> in use ──> replaced, drains ──> closed
//	    └────────────┴───────────── refused ──────────┴── swept, expired, lost ───────┘
type link struct {
	mesh    *Mesh
	conn    *quic.Conn
	dialled bool                // by this node
	own     *x509.Certificate   // of this node
	chain   []*x509.Certificate // of the peer, leaf first

	name string // in the peer's certificate
	boot uint64 // in the peer's hello
	peer *peer

	expiry *time.Timer
	large  chan struct{} // has room for each large packet that is being sent
	open   atomic.Int64  // streams in use at this end
}

func (m *Mesh) newLink(conn *quic.Conn, dialled bool, own *tls.Certificate) *link {
	return &link{
		mesh: m, conn: conn, dialled: dialled, own: own.Leaf,
		chain: conn.ConnectionState().TLS.PeerCertificates, large: make(chan struct{}, maxLarge),
	}
}

// accept serves incoming connections until the mesh is closed.
func (m *Mesh) accept() {
	for {
		conn, err := m.listener.Accept(m.ctx)
		if err != nil {
			if m.ctx.Err() == nil {
				m.log.Error("no longer accepting links from other nodes", "error", err)
			}
			return
		}
		serve := func() { m.answer(conn) }
		if conn.ConnectionState().TLS.NegotiatedProtocol == protocolJoin {
			serve = func() { m.answerJoin(conn) }
		}
		if !m.spawn(serve) {
			_ = conn.CloseWithError(codeClosing, "closing")
		}
	}
}

// answer makes a link from an incoming connection.
func (m *Mesh) answer(conn *quic.Conn) {
	a := conn.Context().Value(attemptKey{}).(*attempt)
	l := m.newLink(conn, false, a.own.Load())
	ctx, cancel := context.WithTimeout(m.ctx, helloTimeout)
	defer cancel()
	if err := m.establish(ctx, l, ""); err != nil {
		m.settle(a, EventHandshakeFailed)
		m.log.Debug("connection refused", "addr", conn.RemoteAddr().String(), "error", err)
		return
	}
	m.settle(a, "")
}

// dial makes a link to the member at addr. It must have the name want, unless want is empty.
func (m *Mesh) dial(ctx context.Context, addr, want string) (*link, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	at, err := resolve(ctx, addr)
	if err != nil {
		return nil, err
	}
	own, err := m.trust.Certificate()
	if err != nil {
		return nil, fmt.Errorf("own certificate: %w", err)
	}
	conn, err := m.transport.Dial(ctx, at, m.reportUntrusted(m.clientTLS(own), want), m.quicConfig())
	if err != nil {
		if err = dialError(err); errors.Is(err, errVersion) {
			m.retryLog.Warn(m.log, "link refused", "addr", addr, "error", err)
		}
		return nil, err
	}
	l := m.newLink(conn, true, own)
	if err := m.establish(ctx, l, want); err != nil {
		return nil, err
	}
	return l, nil
}

// resolve looks up an address. It does not cache, because the address of a host can change.
func resolve(ctx context.Context, addr string) (*net.UDPAddr, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("address: %w", err)
	}
	number, err := net.DefaultResolver.LookupPort(ctx, "udp", port)
	if err != nil {
		return nil, fmt.Errorf("address: %w", err)
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, fmt.Errorf("resolve: %w", err)
	}
	return &net.UDPAddr{IP: ips[0].Unmap().AsSlice(), Port: number, Zone: ips[0].Zone()}, nil
}

// establish verifies the peer, exchanges hellos, and passes the link to its peer. If it fails, it closes the connection. It
// registers the link before it verifies the peer, so that a sweep finds the link if the peer is removed meanwhile.
func (m *Mesh) establish(ctx context.Context, l *link, want string) (err error) {
	defer func() {
		if err != nil {
			l.refuseFor(err)
		}
	}()
	if err := m.register(l); err != nil {
		return err
	}
	if l.name, err = m.verify(l.chain); err != nil {
		return err
	}
	if want != "" && l.name != want {
		m.counts.Inc(EventNameRefused)
		return fmt.Errorf("%q responded, but %q was expected", l.name, want)
	}
	if l.boot, err = l.exchangeHellos(ctx); err != nil {
		if errors.Is(err, errVersion) { // only a member of the cluster gets this far
			m.retryLog.Warn(m.log, "link refused", "peer", l.name, "error", err)
		}
		return err
	}
	p, err := m.peer(l.name)
	if err != nil {
		return err
	}
	if !p.meet(l.boot) {
		m.counts.Inc(EventDuplicate)
		return errDuplicate
	}
	l.peer = p
	leaf := l.chain[0]
	l.expiry = time.AfterFunc(time.Until(leaf.NotAfter), func() {
		m.counts.Inc(EventLinkSwept)
		l.close(codeRefused, "certificate expired")
	})
	context.AfterFunc(l.conn.Context(), func() { m.lost(l) })

	// Adopt first, so that the answer to the first packet takes this link, and not a dead one or a new dial.
	p.adopt(l)
	if !m.receive(l) {
		return ErrClosed
	}
	return nil
}

// register adds a link to those that sweep checks.
func (m *Mesh) register(l *link) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ctx.Err() != nil {
		return ErrClosed
	}
	m.links[l] = struct{}{}
	context.AfterFunc(l.conn.Context(), func() {
		m.mu.Lock()
		delete(m.links, l)
		m.mu.Unlock()
		cause, ok := errors.AsType[*quic.ApplicationError](context.Cause(l.conn.Context()))
		if !ok || !cause.Remote || cause.ErrorCode != codeRemoved && cause.ErrorCode != codeDuplicate {
			return
		}
		switch name, err := m.verify(l.chain); {
		case err != nil: // ignore removed nodes
		case cause.ErrorCode == codeRemoved:
			m.cfg.Observer.Refused(cause.ErrorMessage)
		default:
			m.cfg.Observer.Duplicate(name)
		}
	})
	return nil
}

// lost takes a closed link from its peer.
func (m *Mesh) lost(l *link) {
	l.expiry.Stop()
	if l.peer.drop(l) {
		m.noteLinkChange()
		m.counts.Inc(EventLinkDown)
		m.log.Info("link is down", "peer", l.name, "cause", context.Cause(l.conn.Context()))
	}
}

// A hello is a version and a random number for each start of a node. With the number a peer tells a restarted node from one
// that has dialled twice.
const helloVersion = 1

var errVersion = errors.New("one of the nodes is running a newer Curfew: upgrade the other one")

func (m *Mesh) hello() []byte { return binary.BigEndian.AppendUint64([]byte{helloVersion}, m.boot) }

func (m *Mesh) sendHello(stream io.WriteCloser) error {
	_, err := stream.Write(m.hello())
	_ = stream.Close() // fails if the peer has read the hello already, and has cancelled the rest
	return err
}

func readHello(r io.Reader) (boot uint64, err error) {
	var b [1 + 8]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return 0, fmt.Errorf("hello: %w", err)
	}
	if b[0] != helloVersion {
		return 0, fmt.Errorf("hello has version %d, expected %d: %w", b[0], helloVersion, errVersion)
	}
	return binary.BigEndian.Uint64(b[1:]), nil
}

// exchangeHellos returns the number from the peer's hello. The node that has dialled sends first. It cannot know from the TLS
// handshake whether the other node accepted its certificate, but the hello in return proves it.
func (l *link) exchangeHellos(ctx context.Context) (boot uint64, err error) {
	var stream *quic.Stream
	if l.dialled {
		stream, err = l.conn.OpenStreamSync(ctx)
	} else {
		stream, err = l.conn.AcceptStream(ctx)
	}
	if err != nil {
		return 0, fmt.Errorf("hello: %w", err)
	}
	deadline, _ := ctx.Deadline()
	_ = stream.SetDeadline(deadline) // fails only on a closed stream
	if l.dialled {
		if err := l.mesh.sendHello(stream); err != nil {
			return 0, fmt.Errorf("hello: %w", err)
		}
	}
	if boot, err = readHello(stream); err != nil {
		l.mesh.counts.Inc(EventHelloRefused)
		return 0, err
	}
	stream.CancelRead(0)
	if !l.dialled {
		if err := l.mesh.sendHello(stream); err != nil {
			return 0, fmt.Errorf("hello: %w", err)
		}
	}
	return boot, nil
}

func (l *link) alive() bool { return l.conn.Context().Err() == nil }

// close ends the connection at once, and sends text to the peer.
func (l *link) close(code quic.ApplicationErrorCode, text string) {
	_ = l.conn.CloseWithError(code, text) // fails only if it is closed already
}

// refuseFor ends a link, and sends the reason to the peer if err is a Refusal.
func (l *link) refuseFor(err error) {
	if r, ok := errors.AsType[Refusal](err); ok {
		l.close(codeRemoved, r.CloseReason())
		return
	}
	if errors.Is(err, errDuplicate) {
		l.close(codeDuplicate, err.Error())
		return
	}
	if l.mesh.ctx.Err() != nil {
		l.close(codeClosing, "closing")
		return
	}
	l.close(codeRefused, "refused")
}

// supersedes reports whether the newer link l replaces old. Both ends decide alike, whichever link they saw first.
func (l *link) supersedes(old *link) bool {
	switch {
	case !old.alive() || l.boot != old.boot:
		return true
	case l.age().Cmp(old.age()) != 0:
		return l.age().Cmp(old.age()) > 0
	case l.dialled != old.dialled:
		return l.dialled == (l.mesh.name < l.name) // prefer the link that the node with the smaller name has dialled
	default:
		return true // the same node has dialled again
	}
}

// drain closes a replaced link when its streams have ended.
func (l *link) drain() {
	ticker := time.NewTicker(drainQuiet / 4)
	defer ticker.Stop()
	begin := time.Now()
	quiet := begin
	for {
		select {
		case <-l.conn.Context().Done():
			return
		case <-l.mesh.ctx.Done():
			return
		case now := <-ticker.C:
			if l.open.Load() > 0 {
				quiet = now
			}
			if now.Sub(quiet) >= drainQuiet || now.Sub(begin) >= drainLimit {
				l.close(codeReplaced, "replaced")
				return
			}
		}
	}
}
