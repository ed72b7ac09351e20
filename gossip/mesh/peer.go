// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	queuePackets  = 512
	queueBytes    = 1 << 20
	packetTimeout = 2 * time.Second // a packet that waits longer for a link is dropped

	backoffFirst = 50 * time.Millisecond
	backoffLast  = time.Second

	moveInterval = 2 * time.Second // between dials to a new address while a link is up
	peerMemory   = 10 * time.Minute
)

// peer is another node, with the packets that wait for it. A sender runs while there are packets, and at most one dial at a
// time.
//
//	Send ──> queue ──> sender ──> link in use <── adopt <── dial, or a connection from outside
type peer struct {
	mesh *Mesh
	name string

	mu      sync.Mutex
	addr    string        // the latest known address
	dialled string        // the address of the last dial
	moved   time.Time     // when a new address was last dialled while a link was up
	link    *link         // in use, or nil
	up      chan struct{} // closed when link is set, then replaced
	dialing *dialing      // or nil
	failed  int           // failed dials in a row
	next    time.Time     // no dial before this time
	queue   []outgoing
	bytes   int // in queue
	sending bool
	used    time.Time
	boots   boots
}

// outgoing is a packet that waits for a link.
type outgoing struct {
	frame   []byte // kind, then data
	since   time.Time
	retried bool
}

// dialing is a dial that several callers can wait for.
type dialing struct {
	done chan struct{} // closed when err is set
	err  error
}

func newPeer(m *Mesh, name string) *peer {
	return &peer{mesh: m, name: name, up: make(chan struct{}), used: time.Now()}
}

// live returns the link in use, or nil.
func (p *peer) live() *link {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.liveLocked()
}

func (p *peer) liveLocked() *link {
	if p.link != nil && p.link.alive() {
		return p.link
	}
	return nil
}

// push queues a packet, and drops the oldest ones if there is no room.
func (p *peer) push(addr string, frame []byte) error {
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.used = now
	p.moveLocked(addr)
	for len(p.queue) > 0 && (len(p.queue) >= queuePackets || p.bytes+len(frame) > queueBytes) {
		p.shiftLocked()
		p.mesh.counts.Inc(EventPacketQueueFull)
	}
	p.queue = append(p.queue, outgoing{frame: frame, since: now})
	p.bytes += len(frame)
	if p.sending {
		return nil
	}
	p.sending = p.mesh.spawn(p.send)
	if !p.sending {
		return ErrClosed
	}
	return nil
}

func (p *peer) shiftLocked() outgoing {
	first := p.queue[0]
	p.queue[0] = outgoing{}
	p.queue = p.queue[1:]
	p.bytes -= len(first.frame)
	return first
}

// moveLocked sets the address. The link in use stays until a link to the new address is up, because the address can be wrong.
// Within moveInterval of the last such dial, it leaves the next one to a later call.
func (p *peer) moveLocked(addr string) {
	if addr != "" {
		p.addr = addr
	}
	if p.addr == p.dialled || p.dialing != nil { // the dial looks at the address again when it ends
		return
	}
	if now := time.Now(); p.liveLocked() != nil && now.Sub(p.moved) > moveInterval {
		p.moved = now
		p.dialLocked(false)
	}
}

// send sends queued packets until there are none.
func (p *peer) send() {
	for p.pending() {
		l, err := p.connect(p.mesh.ctx, "")
		if err != nil {
			continue // pending drops old packets
		}
		out, ok := p.take()
		if !ok {
			continue
		}
		if err := l.send(out.frame); err != nil {
			p.unsent(out)
		}
	}
}

// pending drops old packets and reports whether any are left. If not, the sender must end.
func (p *peer) pending() bool {
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.queue) > 0 && now.Sub(p.queue[0].since) > packetTimeout {
		p.shiftLocked()
		p.mesh.counts.Inc(EventPacketStale)
	}
	p.sending = len(p.queue) > 0 && p.mesh.ctx.Err() == nil
	return p.sending
}

func (p *peer) take() (outgoing, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue) == 0 {
		return outgoing{}, false
	}
	return p.shiftLocked(), true
}

// unsent queues a packet again if its link has ended, but only once.
func (p *peer) unsent(out outgoing) {
	if out.retried {
		p.mesh.counts.Inc(EventPacketUnsent)
		return
	}
	out.retried = true
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue = append([]outgoing{out}, p.queue...)
	p.bytes += len(out.frame)
}

// connect returns the link in use. If there is none, it waits until this node has dialled the peer, or the peer this node.
func (p *peer) connect(ctx context.Context, addr string) (*link, error) {
	p.mu.Lock()
	p.used = time.Now()
	p.moveLocked(addr)
	if l := p.liveLocked(); l != nil {
		p.mu.Unlock()
		return l, nil
	}
	d, up := p.dialLocked(false), p.up
	p.mu.Unlock()
	select {
	case <-d.done:
	case <-up:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if l := p.live(); l != nil {
		return l, nil
	}
	select {
	case <-d.done:
		if d.err != nil {
			return nil, d.err
		}
	default:
	}
	return nil, fmt.Errorf("the link to %s %w", p.name, errEndedAtOnce)
}

// refresh makes a new link although there is one.
func (p *peer) refresh() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dialLocked(true)
}

// dialLocked dials, or returns the dial that is under way. If fresh is not set, an existing link to the same address is
// enough.
func (p *peer) dialLocked(fresh bool) *dialing {
	if p.dialing != nil {
		return p.dialing
	}
	d := &dialing{done: make(chan struct{})}
	addr, wait := p.addr, time.Until(p.next)
	p.dialled, p.dialing = addr, d
	if !p.mesh.spawn(func() { p.dial(d, addr, wait, fresh) }) {
		d.err, p.dialing = ErrClosed, nil
		close(d.done)
	}
	return d
}

func (p *peer) dial(d *dialing, addr string, delay time.Duration, fresh bool) {
	err := ErrClosed
	if wait.For(p.mesh.ctx, delay) {
		if err = nil; fresh || !p.reaches(addr) {
			_, err = p.mesh.dial(p.mesh.ctx, addr, p.name)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	defer p.moveLocked("") // the address may have changed meanwhile

	d.err, p.dialing = err, nil
	close(d.done)
	if err == nil {
		p.failed, p.next = 0, time.Time{}
		return
	}
	pause := min(backoffFirst<<min(p.failed, 16), backoffLast)
	p.failed++
	p.next = time.Now().Add(pause/2 + rand.N(pause))
	p.mesh.counts.Inc(EventDialFailed)
	p.mesh.log.Debug("dial", "peer", p.name, "addr", addr, "error", err)
}

// reaches reports whether the link in use goes to addr.
func (p *peer) reaches(addr string) bool {
	l := p.live()
	if l == nil {
		return false
	}
	at, err := resolve(p.mesh.ctx, addr)
	return err == nil && at.String() == l.conn.RemoteAddr().String()
}

// adopt uses a new link, or retires it if the one in use is preferred.
func (p *peer) adopt(l *link) {
	p.mu.Lock()
	old := p.link
	use := old == nil || l.supersedes(old)
	if use {
		p.link = l
		p.failed, p.next = 0, time.Time{}
		if p.addr == "" {
			p.addr = l.conn.RemoteAddr().String()
			p.dialled = p.addr
		}
		close(p.up)
		p.up = make(chan struct{})
	} else {
		old = l
	}
	p.mu.Unlock()
	if use {
		p.mesh.noteLinkChange()
		p.mesh.counts.Inc(EventLinkUp)
		p.mesh.log.Info("link is up", "peer", p.name, "addr", l.conn.RemoteAddr().String(), "dialled", l.dialled)
	}
	if old != nil {
		p.retire(old, l)
	}
}

// retire ends a link that another has replaced: at once if the peer was restarted, and otherwise when its streams have ended.
func (p *peer) retire(old, other *link) {
	if !old.alive() {
		return
	}
	p.mesh.counts.Inc(EventLinkReplaced)
	if old.boot != other.boot || !p.mesh.spawn(old.drain) {
		old.close(codeReplaced, "replaced")
	}
}

// drop forgets a closed link, and reports whether it was in use.
func (p *peer) drop(l *link) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.link != l {
		return false
	}
	p.link = nil
	return true
}

// idle returns how long the peer has not been used. It is zero while the peer has a link, a dial or packets.
func (p *peer) idle(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.link != nil || p.dialing != nil || p.sending {
		return 0
	}
	return now.Sub(p.used)
}
