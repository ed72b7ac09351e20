// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

// An order gives the same End to all its sessions, on all nodes. Its caller, its cutoffs and the messages of other nodes
// race to end them. So the table notes each end under its order, and reports come from there.

// keepOrder is how long the table keeps the ends of an order at least.
const keepOrder = 10 * time.Minute

// manyEnds is the number of sessions beyond which an order is large. Its further ends share their records.
const manyEnds = 500

// Ended is a session that an order has ended.
type Ended struct {
	ID     ID
	User   *Identity // do not modify it
	Method string
	At     Instant
	Number uint64 // of the session in the kernel; zero if it had no connections
}

// orderKey identifies an order. Messages between nodes can shorten the texts of an End.
type orderKey struct {
	at     int64
	reason Reason
}

func (e *End) order() orderKey { return orderKey{unixNano(e.At), e.Reason} }

func (e *End) isOrdered() bool { return !e.Reason.Timeout() && e.Reason != ReasonSuperseded }

type order struct {
	key     orderKey
	began   Instant
	ended   []Ended
	saved   int // how many of the first are known to be on the disk
	pending int // calls of Observer.Ended that have not returned
}

// orders is guarded by Table.mu.
type orders struct {
	byKey map[orderKey]*order
	byAge []*order
}

// note adds a session that has just ended, and reports whether its order is large.
func (l *orders) note(e *entry, now Instant) (large bool) {
	if !e.ended.isOrdered() {
		return false
	}
	l.expire(now)
	o := l.byKey[e.ended.order()]
	if o == nil {
		o = &order{key: e.ended.order(), began: now}
		l.byKey[o.key], l.byAge = o, append(l.byAge, o)
	}
	ended := Ended{ID: e.id, User: &e.identity.Identity, Method: e.Method, At: now}
	if len(e.conns) > 0 {
		ended.Number = e.number
	}
	o.ended = append(o.ended, ended)
	o.pending++
	return len(o.ended) > manyEnds
}

func (l *orders) expire(now Instant) {
	for len(l.byAge) > 0 && l.byAge[0].pending == 0 && now.Sub(l.byAge[0].began) > keepOrder {
		delete(l.byKey, l.byAge[0].key)
		l.byAge[0] = nil
		l.byAge = l.byAge[1:]
	}
}

// ended calls Observer.Ended for a result of endLocked.
func (t *Table) ended(e Ending) {
	t.cfg.Observer.Ended(e)
	if end := e.Session.Ended; end.isOrdered() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.orders.byKey[end.order()].pending--
		t.endReturned.Broadcast()
	}
}

// EndedBy returns the sessions that a recent order has ended on this node, in any goroutine. Observer.Ended has returned for all
// of them. Without an error, they are on the disk. Do not modify the list.
func (t *Table) EndedBy(end End) ([]Ended, error) {
	err := t.Settle(t.applyBacklog())
	t.mu.Lock()
	o := cmp.Or(t.orders.byKey[end.order()], &order{})
	for o.pending > 0 {
		t.endReturned.Wait()
	}
	list := o.ended
	unchecked := list[o.saved:]
	t.mu.Unlock()

	ids := make([]ID, len(unchecked))
	for i := range unchecked {
		ids[i] = unchecked[i].ID
	}

	saveErr := t.saveEnds(ids)
	if saveErr == nil {
		t.mu.Lock()
		o.saved = max(o.saved, len(list))
		t.mu.Unlock()
	}
	return slices.Clip(list), errors.Join(err, saveErr)
}
