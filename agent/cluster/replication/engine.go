// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/throttle"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Engine is one node's part in the cluster. It is safe for concurrent use. Before Run is called and after it has
// returned, its methods have no effect.
//
// A local change goes from Changed to the outbox of each live peer, and is sent until the peer acknowledges it. A
// change from another node goes from Receive to the inbox, and from there to Table.Merge; then it is acknowledged.
// Gossip (Broadcast, Gossiped) and comparisons (Request, Serve) find what this misses.
type Engine struct {
	cfg      Config
	self     session.Origin
	epoch    uint64 // names this run; never zero
	retryLog throttle.Log

	inbox       *inbox
	seen        *seen
	recent      *recentEndings
	reports     *reporter
	kills       *kills
	finds       *finds
	quorum      *quorum
	hearing     hearing
	raising     *raising
	cutoffCache cutoffCache
	serving     servingToken
	taking      atomic.Bool                  // this node exchanges many sessions with one peer
	working     atomic.Int32                 // batches that are being applied, and reports that are being made
	bulks       atomic.Int32                 // being sent or served: a comparison would fetch the same ends one by one
	unstored    atomic.Pointer[storeFailure] // the last one; or nil

	lifetime context.Context // done when Run returns
	end      context.CancelFunc

	deliveries, exchanges *scheduler
	announcements         chan announcement

	syncWake, retryWake, quorumWake, roundWake chan struct{}
	roundBegan                                 atomic.Int64 // the session.Instant of the last round of clock exchanges

	mu    sync.Mutex
	peers map[string]*peer
	live  []*peer // see livePeers
	ready bool

	changing sync.Mutex // held by readMembers
}

const maxPeers = 4096

// New returns an engine. Call Run to start it.
func New(cfg Config) (*Engine, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	e := &Engine{
		cfg: cfg, self: cfg.Timebase.Self(), epoch: rand.Uint64() | 1,
		inbox: newInbox(), seen: newSeen(), recent: newRecentEndings(recentRoom), raising: &raising{ends: map[session.End]int{}},
		finds:      newFinds(),
		deliveries: newScheduler(), exchanges: newScheduler(),
		announcements: make(chan announcement, maxAnnouncements),
		syncWake:      make(chan struct{}, 1), quorumWake: make(chan struct{}, 1),
		roundWake: make(chan struct{}, 1), retryWake: make(chan struct{}, 1),
		peers: map[string]*peer{}, ready: cfg.Alone,
	}
	e.lifetime, e.end = context.WithCancel(context.Background())
	e.kills = &kills{tasks: map[uint64]*killTask{}}
	e.reports = newReporter(e)
	for _, name := range cfg.Peers {
		e.peer(name)
	}
	e.quorum = newQuorum(e.self.Node, cfg.Peers, e.memberStates(), cfg.Clock.Boot())
	e.updateInformed()
	return e, nil
}

// Run does the engine's work until ctx is done, and returns nil when all of its goroutines have ended.
func (e *Engine) Run(ctx context.Context) error {
	defer e.end()
	defer context.AfterFunc(ctx, e.end)()
	var wg sync.WaitGroup
	for _, q := range e.inbox.queues() {
		wg.Go(func() { e.work(ctx, q) })
	}
	for range reporters {
		wg.Go(func() { e.reports.run(ctx) })
	}
	wg.Go(func() { e.deliveries.run(ctx, e.cfg.Clock, e.deliver) })
	wg.Go(func() { e.exchanges.run(ctx, e.cfg.Clock, e.exchange) })
	wg.Go(func() { e.exchangeInTurn(ctx) })
	wg.Go(func() { e.announceLoop(ctx) })
	wg.Go(func() { e.syncLoop(ctx) })
	wg.Go(func() { e.retryLoop(ctx) })
	wg.Go(func() { e.quorumLoop(ctx) })
	e.MembersChanged()
	wg.Wait()
	return nil
}

// peer returns the peer with a name, and creates it if necessary. It returns nil for this node itself, and if there are
// too many peers. A late message or question does not bring back a removed node, for which all kills would wait.
func (e *Engine) peer(name string) *peer {
	if name == e.self.Node || !validNode(name) {
		return nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	p := e.peers[name]
	if p == nil && len(e.peers) < maxPeers && !e.cfg.Host.IsFormer(name) {
		p = newPeer(name)
		e.peers[name] = p
	}
	return p
}

// allPeers returns all peers, in no order.
func (e *Engine) allPeers() []*peer {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Collect(maps.Values(e.peers))
}

// livePeers returns the reachable peers, by name. The caller must not modify the slice.
func (e *Engine) livePeers() []*peer {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.live
}

// MembersChanged reads Config.Membership again. Call it when members have changed.
func (e *Engine) MembersChanged() {
	e.readMembers()
	wait.Wake(e.quorumWake)
	e.kills.wake()
	wait.Wake(e.syncWake)
}

// memberStates returns the state of each member, and creates a peer for each, including the stopped ones.
func (e *Engine) memberStates() map[string]MemberState {
	states := map[string]MemberState{}
	for _, m := range e.cfg.Membership.Members() {
		states[m.Name] = m.State
		e.peer(m.Name)
	}
	return states
}

func (e *Engine) readMembers() {
	e.changing.Lock()
	defer e.changing.Unlock()
	states := e.memberStates()
	now := e.cfg.Clock.Boot()
	var live, appeared []*peer
	for _, p := range e.allPeers() {
		state, ok := states[p.name]
		if !ok {
			state = Absent
		}
		if e.setState(p, state) {
			appeared = append(appeared, p)
		}
		if state.reachable() {
			live = append(live, p)
		}
	}
	slices.SortFunc(live, func(a, b *peer) int { return strings.Compare(a.name, b.name) })
	e.mu.Lock()
	e.live = live
	e.mu.Unlock()
	for _, p := range appeared {
		p.toldFrom(e.cfg.Clock.Boot())
		e.deliveries.add(p, now)
		e.exchanges.add(p, now)
	}
	e.quorum.update(states)
}

// setState sets the state of a peer, and reports whether the peer became reachable.
func (e *Engine) setState(p *peer, state MemberState) (appeared bool) {
	p.mu.Lock()
	before := p.state
	p.state = state
	appeared = state.reachable() && !before.reachable()
	if appeared {
		p.appearLocked()
		p.burst, p.toldSince = newPeerBurst, 0
	}
	p.mu.Unlock()
	if state.reachable() != before.reachable() {
		p.outbox.setOpen(state.reachable())
	}
	if state == Absent && before == Left {
		e.mu.Lock()
		delete(e.peers, p.name)
		e.mu.Unlock()
	}
	return appeared
}

// Forget forgets a node that was removed from the cluster. It does not count for the majority any more.
func (e *Engine) Forget(node string) {
	e.changing.Lock() // or a reader with an older list of members would bring it back
	e.quorum.forget(node)
	e.changing.Unlock()
	e.cfg.Timebase.Pauses().Forget(node)
	e.readMembers()
	e.mu.Lock()
	if p := e.peers[node]; p != nil && !p.currentState().reachable() {
		delete(e.peers, node)
	}
	e.mu.Unlock()
	e.MembersChanged()
	e.becomeReady() // fewer comparisons may be enough now
}

// Ready reports whether this node may accept clients. After a start it must first compare its sessions with half of the other
// nodes, but at most four. Host.HasCaughtUp can ask for more.
func (e *Engine) Ready() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.ready
}

// ServeAlone makes the engine ready without comparisons, as Config.Alone does from the start.
func (e *Engine) ServeAlone() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ready = true
}

// maxComparisons is the largest number of nodes with which a node compares its sessions before it is ready.
const maxComparisons = 4

// MissingComparisons returns with how many more nodes this one must compare its sessions after its start.
func (e *Engine) MissingComparisons() int {
	compared := 0
	for _, p := range e.allPeers() {
		if p.wasCompared() {
			compared++
		}
	}
	return max(0, min((e.quorum.others()+1)/2, maxComparisons)-compared)
}

// becomeReady makes the engine ready if it has compared its sessions with enough nodes.
func (e *Engine) becomeReady() {
	if e.MissingComparisons() > 0 {
		return
	}
	if !e.cfg.Host.HasCaughtUp() {
		return
	}
	e.mu.Lock()
	was := e.ready
	e.ready = true
	e.mu.Unlock()
	if !was {
		e.cfg.Host.BecameReady()
	}
}

// writer returns a writer for a new message.
func (e *Engine) writer() *stateWriter { return newStateWriter(e.self, e.epoch, e.cfg.Timebase.remote) }

// send sends a packet, which may get lost.
func (e *Engine) send(to string, data []byte) {
	e.cfg.Counts.Inc(CountSent)
	_ = e.cfg.Network.Send(to, data) // like a lost packet
}

// deliver sends the items that are due to a peer, and returns when the next ones are due.
func (e *Engine) deliver(p *peer, now session.Instant) session.Instant {
	packets, again, next := p.outbox.take(now, p.roundTrip(), e.writer)
	for _, b := range packets {
		e.send(p.name, b)
	}
	if again > 0 {
		e.cfg.Counts.Add(CountRetransmits, again)
	}
	if p.outbox.overflowed() {
		e.cfg.Counts.Inc(CountOverflow)
		p.mu.Lock()
		p.appeared = true
		p.mu.Unlock()
		wait.Wake(e.syncWake)
	}
	return next
}

// sleepUntil waits for an instant or for woken. If the instant is zero, it waits only for woken. It returns false when ctx is
// done.
func sleepUntil(ctx context.Context, clock session.Clock, at session.Instant, woken <-chan struct{}) bool {
	var timer <-chan time.Time
	if at != 0 {
		t := time.NewTimer(at.Sub(clock.Boot()))
		defer t.Stop()
		timer = t.C
	}
	select {
	case <-timer:
	case <-woken:
	case <-ctx.Done():
		return false
	}
	return ctx.Err() == nil
}
