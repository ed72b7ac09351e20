// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
	"golang.org/x/time/rate"

	"github.com/curfew-proxy/curfew/internal/util/counter"
	"github.com/curfew-proxy/curfew/internal/util/throttle"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	maxPeers      = 4096
	packetBacklog = 4096 // size of the channel Packets
	streamBacklog = 64   // size of the channel Streams
	upkeepPeriod  = 5 * time.Second
)

// Errors of Send and Dial.
var (
	ErrClosed = errors.New("mesh is closed")
	ErrSelf   = errors.New("the peer is this node itself")
	ErrSize   = errors.New("packet is empty or larger than 64 KiB")
	ErrName   = errors.New("no peer with that name")
	ErrPeers  = errors.New("too many peers")
)

// Trust has the certificate of this node, and checks those of others. It is safe for concurrent use. No method blocks.
type Trust interface {
	// Certificate returns the certificate of this node, with Leaf set, and the root that issued it. A newer certificate must
	// have a higher serial number.
	Certificate() (*tls.Certificate, error)
	// Verify checks the certificates of a peer completely, and returns the name of the peer. The peer's own certificate comes
	// first. If the error is a Refusal, the peer gets the reason.
	Verify(chain []*x509.Certificate) (name string, err error)
	// Changed returns a channel that is closed when the results of the other methods may have changed.
	Changed() <-chan struct{}
}

// Refusal is an error of Trust.Verify whose reason is sent to the refused peer, for Config.Refused there.
type Refusal interface {
	error
	CloseReason() string // at most 500 bytes
}

// Observer hears why links fail. Its methods are called from many goroutines, and must not block.
type Observer interface {
	// Refused gets the reason if another node refuses this one. The reason is not verified.
	Refused(reason string)
	// Duplicate gets the name of a node that refuses this one because another running process has this one's name. The
	// claim is not verified.
	Duplicate(by string)
	// Untrusted is called if Trust refuses the certificates that were shown at the address of a peer.
	Untrusted(peer string, chain []*x509.Certificate)
	// DistrustedBy is called if a host has dialed for a link, and has refused this node's certificate. Any stranger
	// can cause that, with any address.
	DistrustedBy(netip.Addr)
}

// Config configures a Mesh. Only Join and Counts are optional.
type Config struct {
	Name   string // of this node, as in its certificate
	Listen netip.AddrPort
	Trust  Trust
	// ResetKey is a secret of this node that survives restarts. With it peers notice a restart at once, instead of after ten
	// seconds (RFC 9000, section 10.3).
	ResetKey [32]byte
	// Join serves a node without a certificate until ctx is done. conn is closed when Join returns. If Join is nil, no node can
	// join here.
	Join     func(ctx context.Context, conn *JoinConn)
	Observer Observer

	Log    *slog.Logger
	Counts *counter.Set
}

// Mesh connects this node to others. All methods are safe for concurrent use.
//
//	Mesh: one socket, one listener
//	 ├─ peer, one for each name: a bounded queue, at most one sender, at most one dial
//	 └─ link, one for each connection: three receivers. A peer uses one link; another may be draining.
//
// An observer of the network sees addresses, sizes and times, and whether a node joins the cluster. Names, certificates and
// messages are encrypted.
type Mesh struct {
	name     string
	boot     uint64
	trust    Trust
	log      *slog.Logger
	counts   *counter.Set
	cfg      Config
	retryLog throttle.Log

	socket    *net.UDPConn
	transport *quic.Transport
	listener  *quic.Listener
	joins     atomic.Int64 // connections of nodes that join
	joinRate  *rate.Limiter
	pending   atomic.Int64 // incoming connections without a hello

	packets chan Packet
	streams chan Stream
	changed chan struct{} // has room for one: see LinksChanged

	ctx    context.Context // done when Close is called
	cancel context.CancelFunc

	mu    sync.Mutex // taken before peer.mu
	peers map[string]*peer
	links map[*link]struct{} // with a complete handshake, also those that drain

	lifeMu sync.Mutex // taken after all others
	closed bool
	group  sync.WaitGroup // the goroutines of spawn
}

// New opens the socket. Run must be called to accept connections. The caller must call Close.
func New(cfg Config) (*Mesh, error) {
	if cfg.Name == "" || len(cfg.Name) > MaxName {
		return nil, fmt.Errorf("name of %d bytes: it must have 1 to %d", len(cfg.Name), MaxName)
	}
	if cfg.Trust == nil || cfg.Log == nil {
		return nil, errors.New("mesh without Trust or Log")
	}
	if cfg.ResetKey == [32]byte{} {
		return nil, errors.New("mesh without a ResetKey")
	}
	socket, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(cfg.Listen))
	if err != nil {
		return nil, fmt.Errorf("listen: %w", err)
	}
	var boot [8]byte
	_, _ = rand.Read(boot[:]) // never fails
	m := &Mesh{
		name: cfg.Name, boot: binary.BigEndian.Uint64(boot[:]), trust: cfg.Trust,
		log: cfg.Log, counts: cfg.Counts, cfg: cfg,
		socket:   socket,
		joinRate: rate.NewLimiter(joinRate, joinBurst),
		packets:  make(chan Packet, packetBacklog), streams: make(chan Stream, streamBacklog),
		peers: make(map[string]*peer), links: make(map[*link]struct{}), changed: make(chan struct{}, 1),
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.transport = m.newTransport((*quic.StatelessResetKey)(&cfg.ResetKey))
	if m.listener, err = m.transport.Listen(m.serverTLS(), m.quicConfig()); err != nil {
		m.cancel()
		_ = socket.Close() // err is more important
		return nil, fmt.Errorf("listen: %w", err)
	}
	return m, nil
}

// Run accepts connections, and ends links whose peers are not trusted any more. When ctx is done or Close is called, it closes
// the mesh and returns nil.
func (m *Mesh) Run(ctx context.Context) error {
	defer m.Close()
	stop := context.AfterFunc(ctx, m.cancel)
	defer stop()
	if !m.spawn(m.accept) {
		return nil
	}
	upkeep := time.NewTicker(upkeepPeriod)
	defer upkeep.Stop()
	for {
		changed := m.trust.Changed()
		m.sweep()
		select {
		case <-m.ctx.Done():
			return nil
		case <-changed:
		case <-upkeep.C:
			m.forgetIdle(time.Now())
		}
	}
}

// Close ends all links, waits for every goroutine of the mesh, and closes Packets and Streams. It may be called again.
func (m *Mesh) Close() error {
	m.lifeMu.Lock()
	first := !m.closed
	m.closed = true
	m.lifeMu.Unlock()
	m.cancel() // now register adds no more links
	for _, l := range m.allLinks() {
		l.close(codeClosing, "closing")
	}
	m.group.Wait()
	if !first {
		return nil
	}
	_ = m.listener.Close() // closing the transport returns the same error
	err := errors.Join(m.transport.Close(), m.socket.Close())
	close(m.packets)
	close(m.streams)
	if err != nil {
		return fmt.Errorf("close mesh: %w", err)
	}
	return nil
}

// LocalAddr returns the address of the socket.
func (m *Mesh) LocalAddr() netip.AddrPort {
	return m.socket.LocalAddr().(*net.UDPAddr).AddrPort()
}

// Packets returns the channel of received packets. If 4,096 wait in it, new ones are dropped. Close closes it.
func (m *Mesh) Packets() <-chan Packet { return m.packets }

// Streams returns the channel of streams that peers open. If 64 wait in it, new ones are refused. Close closes it.
func (m *Mesh) Streams() <-chan Stream { return m.streams }

// Up reports whether a link to the peer is up. Then both nodes have verified each other's certificate.
func (m *Mesh) Up(name string) bool {
	m.mu.Lock()
	p := m.peers[name]
	m.mu.Unlock()
	return p != nil && p.live() != nil
}

// LinksChanged returns a channel that gets a value after a result of Up may have changed. Several changes can share one
// value, so only one goroutine may receive from it.
func (m *Mesh) LinksChanged() <-chan struct{} { return m.changed }

func (m *Mesh) noteLinkChange() { wait.Wake(m.changed) }

// spawn runs f in a goroutine that Close waits for. If the mesh is closed, it returns false and does not run f.
func (m *Mesh) spawn(f func()) bool {
	m.lifeMu.Lock()
	defer m.lifeMu.Unlock()
	if m.closed {
		return false
	}
	m.group.Go(f)
	return true
}

// peer returns the peer with a name. It creates the peer if necessary.
func (m *Mesh) peer(name string) (*peer, error) {
	if name == "" || len(name) > MaxName {
		return nil, ErrName
	}
	if name == m.name {
		return nil, ErrSelf
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ctx.Err() != nil {
		return nil, ErrClosed
	}
	if p := m.peers[name]; p != nil {
		return p, nil
	}
	if len(m.peers) >= maxPeers {
		return nil, ErrPeers
	}
	p := newPeer(m, name)
	m.peers[name] = p
	return p, nil
}

// forgetIdle deletes peers that have not been used for a while.
func (m *Mesh) forgetIdle(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.peers, func(_ string, p *peer) bool { return p.idle(now) > peerMemory })
}

func (m *Mesh) allLinks() []*link {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Keys(m.links))
}

// liveLinks returns the links in use.
func (m *Mesh) liveLinks() []*link {
	m.mu.Lock()
	defer m.mu.Unlock()
	links := make([]*link, 0, len(m.peers))
	for _, p := range m.peers {
		if l := p.live(); l != nil {
			links = append(links, l)
		}
	}
	return links
}
