// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/indexheap"
)

// outbox has the items that a peer has not acknowledged yet.
//
// An item replaces an older one with the same key. Each class of items has a window: the largest number of items that were sent
// and not acknowledged. If more items wait than the limit of the class, they are dropped, and a comparison of all sessions
// replaces them.
type outbox struct {
	mu       sync.Mutex
	open     bool // the peer is a live member
	number   uint64
	byKey    map[outboxKey]*outgoing
	byNumber map[uint64]*outgoing
	classes  [classCount]class
	overflow bool // items were dropped
	// The latest instant at which a dropped CUTOFF was due.
	droppedCutoff session.Instant
}

// outboxKey identifies the subject of an item.
type outboxKey struct {
	kind wire.Item_Kind // wire.Item_CREATE stands for REVOKE and ACTIVITY too
	id   session.ID
	n    uint64 // of a KILL or REPORT
	name string // of a CUTOFF or OPAQUE
}

func sessionKey(id session.ID) outboxKey { return outboxKey{kind: wire.Item_CREATE, id: id} }

// outgoing is an item in an outbox.
type outgoing struct {
	key   outboxKey
	it    item
	due   session.Instant // when to send it, or to send it again
	sends int
	task  *killTask // waits for the acknowledgement; or nil
	index int32     // in a heap of the class

	made session.Instant // when it was first due, or the oldest item that it has replaced
}

// The classes of items, in the order in which they are sent.
const (
	classUrgent = iota
	classCreate
	classActivity
	classRest
	classCount
)

type class struct {
	fresh, sent indexheap.Heap[*outgoing]
}

func classOf(k wire.Item_Kind) int {
	switch {
	case urgent(k):
		return classUrgent
	case k == wire.Item_CREATE:
		return classCreate
	case k == wire.Item_ACTIVITY:
		return classActivity
	}
	return classRest
}

var (
	windows = [classCount]int{2048, 512, 1024, 256}
	limits  = [classCount]int{65_536, 16_384, 16_384, 4_096}
)

// packetsPerTurn is the largest number of packets to one peer before the others have their turn.
const packetsPerTurn = 32

func newOutbox() *outbox {
	return &outbox{byKey: map[outboxKey]*outgoing{}, byNumber: map[uint64]*outgoing{}}
}

// setOpen opens or closes the outbox. A closed outbox accepts and keeps only items for which lasts returns true.
func (o *outbox) setOpen(open bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.open = open
	o.cleanLocked()
}

// clean removes items that a closed outbox does not keep.
func (o *outbox) clean() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.cleanLocked()
}

func (o *outbox) cleanLocked() {
	if o.open {
		return
	}
	for _, g := range o.byKey {
		if !lasts(g.it.kind, g.task) {
			o.removeLocked(g)
		}
	}
}

// lasts reports whether an item is kept while the peer is not reachable: an order or a report for a kill that may still be
// running. Comparisons of sessions replace all others.
func lasts(k wire.Item_Kind, task *killTask) bool {
	return k == wire.Item_REPORT || task != nil && !task.over.Load()
}

// put adds an item that is due at an instant. For an ACTIVITY item whole must return the session's CREATE item, which is sent
// instead if the peer has not acknowledged the session yet. For other items whole is nil.
func (o *outbox) put(key outboxKey, it item, due session.Instant, task *killTask, whole func() (item, bool)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.open && !lasts(it.kind, task) {
		return
	}
	made := due
	if old := o.byKey[key]; old != nil {
		switch {
		case old.it.kind == wire.Item_REVOKE && it.kind != wire.Item_REVOKE:
			return // an end is final
		case old.it.kind == wire.Item_CREATE && it.kind == wire.Item_ACTIVITY:
			var ok bool
			if it, ok = whole(); !ok {
				return
			}
		}
		made = min(made, old.made)
		o.removeLocked(old)
	}
	o.number++
	it.number = o.number
	g := &outgoing{key: key, it: it, due: due, task: task, made: made}
	o.byKey[key], o.byNumber[it.number] = g, g
	c := classOf(it.kind)
	o.classes[c].fresh.Push(g)
	if len(o.classes[c].fresh) > limits[c] {
		o.dropLocked(c)
	}
}

// dropLocked removes the waiting items of a class, except those that a kill waits for.
func (o *outbox) dropLocked(c int) {
	for _, g := range slices.Clone(o.classes[c].fresh) {
		if g.task != nil {
			continue
		}
		o.removeLocked(g)
		if g.it.kind == wire.Item_CUTOFF {
			o.droppedCutoff = max(o.droppedCutoff, g.due)
		}
	}
	o.overflow = true
}

func (o *outbox) removeLocked(g *outgoing) {
	delete(o.byKey, g.key)
	delete(o.byNumber, g.it.number)
	c := &o.classes[classOf(g.it.kind)]
	if g.sends == 0 {
		c.fresh.Remove(g)
	} else {
		c.sent.Remove(g)
	}
}

// backdate makes an item count as made at an earlier instant. It stays due as before.
func (o *outbox) backdate(key outboxKey, made session.Instant) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if g := o.byKey[key]; g != nil {
		g.made = min(g.made, made)
	}
}

// replace removes an item, because one with another key has taken its place.
func (o *outbox) replace(key, by outboxKey) {
	o.mu.Lock()
	defer o.mu.Unlock()

	old := o.byKey[key]
	if old == nil {
		return
	}

	if successor := o.byKey[by]; successor != nil {
		successor.made = min(successor.made, old.made)
	}
	o.removeLocked(old)
}

// acked removes acknowledged items, and returns those that a kill waits for.
func (o *outbox) acked(numbers []uint64) (waited []*outgoing) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, n := range numbers {
		g := o.byNumber[n]
		if g == nil {
			continue // acknowledged before, or replaced since
		}
		o.removeLocked(g)
		if g.task != nil {
			waited = append(waited, g)
		}
	}
	return waited
}

// take packs the items that are due into messages. again is the number of items that were sent before. next is when more items
// are due, or zero.
func (o *outbox) take(now session.Instant, trip time.Duration, writer func() *stateWriter) (packets [][]byte, again int, next session.Instant) {
	o.mu.Lock()
	defer o.mu.Unlock()
	p := packer{writer: writer}
	for i := range o.classes {
		c := &o.classes[i]
		fresh := now
		for g := c.next(now, fresh, windows[i]); g != nil && len(p.packets) < packetsPerTurn; g = c.next(now, fresh, windows[i]) {
			if i == classActivity {
				fresh = now.Add(batchActivity) // also those that are due soon
			}
			p.add(&g.it)
			if g.sends > 0 {
				again++
			}
			slow := g.sends // attempts after which the pause grows
			if i == classUrgent {
				slow = max(slow-quickResends, 0)
			}
			c.resent(g, now.Add(resendAfter(slow, trip)))
		}
	}
	packets = p.finish()
	for i := range o.classes {
		next = session.Earliest(next, o.classes[i].due(windows[i]))
	}
	return packets, again, next
}

// quickResends is how often an end is sent again after the shortest pause. If every fifth packet is lost, one in 150 ends is
// still not acknowledged then.
const quickResends = 3

// resendAfter returns how long to wait for an acknowledgement before an item is sent again.
func resendAfter(sends int, trip time.Duration) time.Duration {
	wait := max(resendFirst, trip+trip/2)
	for range sends {
		if wait >= resendLast {
			break
		}
		wait += wait / 2
	}
	return min(wait, resendLast)
}

// next returns an item to send again, or a fresh one that is due before the instant fresh. It returns nil if there is none.
func (c *class) next(now, fresh session.Instant, window int) *outgoing {
	if len(c.sent) > 0 && c.sent[0].due <= now {
		return c.sent[0]
	}
	if len(c.fresh) > 0 && c.fresh[0].due <= fresh && len(c.sent) < window {
		return c.fresh[0]
	}
	return nil
}

func (c *class) resent(g *outgoing, due session.Instant) {
	if g.sends == 0 {
		c.fresh.Remove(g)
		g.sends, g.due = 1, due
		c.sent.Push(g)
		return
	}
	g.sends, g.due = g.sends+1, due
	c.sent.Fix(g)
}

// due returns when next will return an item, or zero.
func (c *class) due(window int) (at session.Instant) {
	if len(c.sent) > 0 {
		at = c.sent[0].due
	}
	if len(c.fresh) > 0 && len(c.sent) < window {
		at = session.Earliest(at, c.fresh[0].due)
	}
	return at
}

// length returns the number of items.
func (o *outbox) length() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.byKey)
}

// urgentState reports whether items that end sessions, and were made until an instant, still wait for their
// acknowledgement. Dropped is when the last dropped cutoff was due.
func (o *outbox) urgentState(until session.Instant) (waiting bool, dropped session.Instant) {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := &o.classes[classUrgent]
	isAwaited := func(g *outgoing) bool { return g.made <= until }
	return slices.ContainsFunc(c.sent, isAwaited) || slices.ContainsFunc(c.fresh, isAwaited), o.droppedCutoff
}

// overflowed reports whether items were dropped since the last call.
func (o *outbox) overflowed() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	was := o.overflow
	o.overflow = false
	return was
}

// packer packs items into packets.
type packer struct {
	writer  func() *stateWriter
	current *stateWriter
	packets [][]byte
}

func (p *packer) add(it *item) {
	if p.current != nil && !p.current.fits(it, maxPacket) {
		p.packets = append(p.packets, p.current.message())
		p.current = nil
	}
	if p.current == nil {
		p.current = p.writer()
	}
	p.current.add(it)
}

func (p *packer) finish() [][]byte {
	if p.current != nil {
		p.packets = append(p.packets, p.current.message())
	}
	return p.packets
}

// Before orders items by when they are due, then by age.
func (g *outgoing) Before(other *outgoing) bool {
	return cmp.Or(cmp.Compare(g.due, other.due), cmp.Compare(g.it.number, other.it.number)) < 0
}

// Index is for the heap that the item is in.
func (g *outgoing) Index() *int32 { return &g.index }
