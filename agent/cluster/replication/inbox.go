// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"sync"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// inbox holds received items until they are applied. Ends of sessions have queues of their own. All items of a session
// use the same queue, so they are applied in order.
type inbox struct {
	urgent [4]*arrivalQueue
	normal [2]*arrivalQueue
	rest   *arrivalQueue // documents, which are slow
}

const (
	maxAcks = 100 // in a message, which must fit into a packet

	urgentLimit = 16_384 // items in a queue
	normalLimit = 8_192
	restLimit   = 256

	batchSize = 2048 // items that are written to the disk together
)

// arrival is an item that was received.
type arrival struct {
	it        item
	rec       session.Record // of CREATE, REVOKE, ACTIVITY and KILL
	kill      uint64         // of KILL
	from      string         // the sender; empty for gossip
	peer      *peer          // expects an acknowledgement; or nil
	epoch     uint64         // of the peer, for the acknowledgement
	at        session.Instant
	relay     bool               // pass on a new end by gossip
	clockless bool               // of CUTOFF: no node knows the clock of its origin any more
	finished  func(applied bool) // or nil
}

// arrivalQueue is a bounded queue with one reader.
type arrivalQueue struct {
	limit int

	mu   sync.Mutex
	list []arrival
	wake chan struct{}
}

func newInbox() *inbox {
	newQueue := func(limit int) *arrivalQueue { return &arrivalQueue{limit: limit, wake: make(chan struct{}, 1)} }
	b := &inbox{rest: newQueue(restLimit)}
	for i := range b.urgent {
		b.urgent[i] = newQueue(urgentLimit)
	}
	for i := range b.normal {
		b.normal[i] = newQueue(normalLimit)
	}
	return b
}

func (b *inbox) queues() []*arrivalQueue { return append(append(b.urgent[:], b.normal[:]...), b.rest) }

// of returns the queue for an arrival.
func (b *inbox) of(a *arrival) *arrivalQueue {
	shard := int(a.rec.ID[len(a.rec.ID)-1])
	switch {
	case a.it.kind == wire.Item_OPAQUE:
		return b.rest
	case urgent(a.it.kind) || a.rec.Revoked != nil:
		return b.urgent[shard%len(b.urgent)]
	}
	return b.normal[shard%len(b.normal)]
}

// put adds an arrival. It returns false if there is no room.
func (l *arrivalQueue) put(a arrival) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.list) >= l.limit {
		return false
	}
	l.list = append(l.list, a)
	wait.Wake(l.wake)
	return true
}

// get waits for arrivals, and returns at most batchSize of them.
func (l *arrivalQueue) get(ctx context.Context) ([]arrival, error) {
	for {
		l.mu.Lock()
		n := min(len(l.list), batchSize)
		batch := l.list[:n:n]
		if l.list = l.list[n:]; len(l.list) == 0 {
			l.list = nil
		}
		l.mu.Unlock()
		if n > 0 {
			return batch, nil
		}
		select {
		case <-l.wake:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// work applies the arrivals of a queue until ctx is done.
func (e *Engine) work(ctx context.Context, l *arrivalQueue) {
	for {
		batch, err := l.get(ctx)
		if err != nil {
			return
		}
		e.working.Add(1)
		e.apply(ctx, batch)
		e.working.Add(-1)
	}
}

// apply writes a batch to the disk, acknowledges it, and reports the outcome of kills.
func (e *Engine) apply(ctx context.Context, batch []arrival) {
	applied := make([]bool, len(batch))
	var records []session.Record
	var merged []int // index in batch of each of records
	for i := range batch {
		a := &batch[i]
		switch {
		case a.it.kind == wire.Item_CUTOFF:
			applied[i] = e.applyCutoff(a)
		case a.it.kind == wire.Item_OPAQUE:
			applied[i] = e.applyDocument(a)
		case a.rec.Revoked == nil && !e.knowsClock(a):
			// The sender sends it again when the clock is known.
		default:
			records, merged = append(records, a.rec), append(merged, i)
		}
	}
	if len(records) > 0 {
		e.merge(batch, records, merged, applied)
	}
	e.finish(ctx, batch, applied)
}

// merge merges the records of a batch, and sets for each whether it was applied.
func (e *Engine) merge(batch []arrival, records []session.Record, indexes []int, applied []bool) {
	result, err := e.cfg.Table.Merge(records)
	e.recent.add(result.Ended, e.cfg.Clock.Boot())
	if err != nil {
		e.cfg.Counts.Inc(CountMergeErrors)
		e.retryLog.Error(e.cfg.Log, "sessions of other nodes not stored", "error", err)
	}
	unknown := map[session.ID]bool{}
	for _, id := range result.Unknown {
		unknown[id] = true
	}
	news := map[session.ID]bool{}
	for _, r := range result.News {
		news[r.ID] = true
	}
	for _, i := range indexes {
		a := &batch[i]
		applied[i] = err == nil && !unknown[a.rec.ID]
		if err != nil && a.rec.Revoked != nil {
			e.noteUnstored(err)
		}
		if a.relay && a.rec.Revoked != nil && news[a.rec.ID] {
			if it, ok := e.encoded(encodeRevoke(&a.rec)); ok {
				e.gossip(revokeName(a.rec.ID), it)
			}
		}
	}
}

func (e *Engine) knowsClock(a *arrival) bool {
	_, _, ok := e.cfg.Timebase.Offset(a.rec.Origin)
	if !ok {
		e.cfg.Counts.Inc(CountNoClock)
		e.askClock(a.peer)
	}
	return ok
}

// applyCutoff adds a cutoff to the table. It waits until the clock of the cutoff's origin is known, because otherwise
// all sessions would count as older. A cutoff that requires a fresh sign-in needs no clock.
func (e *Engine) applyCutoff(a *arrival) bool {
	w, err := a.it.cutoff()
	if err != nil {
		return false // checked when it was received
	}
	if _, _, ok := e.cfg.Timebase.Offset(w.Origin); !ok && w.NeedsClock() && (w.Fresh == 0 || !a.clockless) {
		e.cfg.Counts.Inc(CountNoClock)
		e.askClock(a.peer)
		return false
	}
	news, err := e.raise(w)
	if err != nil {
		e.cfg.Counts.Inc(CountMergeErrors)
		e.noteUnstored(err)
		e.retryLog.Error(e.cfg.Log, "cutoff of another node not stored", "subject", w.Subject, "error", err)
		return false
	}
	if news && a.relay {
		e.gossip(cutoffName(&w), a.it)
	}
	return true
}

// applyDocument calls Host.TakeDocument. A refused document counts as applied, so that the sender does not send it again.
func (e *Engine) applyDocument(a *arrival) bool {
	d, err := a.it.document()
	if err != nil {
		return false
	}
	if err := e.cfg.Host.TakeDocument(a.from, d); err != nil {
		e.retryLog.Warn(e.cfg.Log, "document of another node refused", "from", a.from, "kind", d.Kind, "error", err)
	}
	return true
}

// finish acknowledges the applied items, and wakes the goroutines that wait for them.
func (e *Engine) finish(ctx context.Context, batch []arrival, applied []bool) {
	type run struct {
		peer  *peer
		epoch uint64
	}
	acks := map[run][]uint64{}
	for i := range batch {
		a := &batch[i]
		ok := applied[i]
		if a.it.kind == wire.Item_KILL {
			ok = e.reports.order(a, ok) && ok
		}
		if a.peer != nil {
			a.peer.settled(a.epoch, a.it.number, ok)
			if ok {
				acks[run{a.peer, a.epoch}] = append(acks[run{a.peer, a.epoch}], a.it.number)
			}
		}
		if a.finished != nil {
			a.finished(ok)
		}
	}
	for to, numbers := range acks {
		e.sendAck(to.peer, to.epoch, numbers)
	}
}

// settled notes whether a received item was applied.
func (p *peer) settled(epoch, number uint64, applied bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.epoch == epoch {
		p.received.end(number, applied)
	}
}

func (e *Engine) sendAck(p *peer, epoch uint64, numbers []uint64) {
	for len(numbers) > 0 {
		n := min(len(numbers), maxAcks)
		e.send(p.name, encode(wire.Kind_ACK, &wire.Ack{Epoch: epoch, Numbers: numbers[:n]}))
		numbers = numbers[n:]
	}
}
