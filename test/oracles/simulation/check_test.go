// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"errors"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// These are the invariants. Failure messages contain their numbers.
//
//	(0) no node rejects a message of another node or fails to save its state
//	(1) no connection outlives its session's deadline or idle timeout by more than a second and the clock drift
//	(2) a session that has ended at a node never lives there again, even after a restart
//	(3) reachable nodes end a killed session within bound, others within eight seconds after they are reachable
//	(4) all nodes have the same state ten seconds after the network is back
//	(5) no idle timeout ends a session in use at a node that must know of the use
//	(6) a restarted node is not ready before it has the changes that it missed
//	(7) no session ends without a reason
//	(8) a node that acknowledges a kill has ended the session
//	(9) no ready node has a live session after its kill has exited with 0.
//	(10) no ready node admits a user after a lock has exited with 0. This holds until the lock is lifted.
const (
	lateness = time.Second
	// healing has time for two failed searches for missing members and the start of a third.
	healing  = 8 * time.Second
	agreeing = 10 * time.Second
)

// bound returns the maximum time of a kill to a reachable node.
func (w *world) bound() time.Duration {
	return time.Second + time.Duration(w.run.loss/0.3*float64(2*time.Second))
}

// check checks the invariants that must always hold.
func (w *world) check() {
	w.checkOrders()
	w.checkConnections()
	w.checkFinal()
	for _, n := range w.nodes {
		if l := n.running(); l != nil {
			w.checkNode(n, l)
		}
	}
}

// checkNode checks that ended sessions stay ended (2) and that the node was not ready too early (6).
func (w *world) checkNode(n *node, l *life) {
	n.mu.Lock()
	gone := make([]session.ID, 0, len(n.ended))
	for id := range n.ended {
		gone = append(gone, id)
	}
	n.mu.Unlock()
	for _, id := range gone {
		s, err := l.table.ByID(id)
		if err == nil {
			w.fail("(2) %s: session %s lives again, until %v", n.name, id.Short(), s.Until)
		}
		w.book.mu.Lock()
		f := w.book.facts[id]
		w.book.mu.Unlock()
		if f == nil {
			continue
		}
		if s, err = l.table.ByKey(f.key); err == nil && s.ID == id {
			w.fail("(2) %s: the key of session %s finds it", n.name, id.Short())
		}
	}
	if l.engine.Ready() && l.answers.Load() == 0 && !(n.index == 0 && n.lives == 1) {
		w.fail("(6) %s is ready, but has no data from another node", n.name)
	}
}

// checkConnections checks the life of connections (1).
func (w *world) checkConnections() {
	now := time.Now()
	for _, n := range w.nodes {
		n.mu.Lock()
		live := make([]session.ID, 0, len(n.conns))
		for c := range n.conns {
			live = append(live, c.Session())
		}
		gone := map[session.ID]bool{}
		for _, id := range live {
			gone[id] = !n.ended[id].IsZero()
		}
		n.mu.Unlock()
		w.book.mu.Lock()
		for _, id := range live {
			f := w.book.facts[id]
			if f == nil {
				continue
			}
			late := now.Sub(f.deadline)
			w.book.late = max(w.book.late, late)
			switch {
			case gone[id]:
				w.fail("(1) %s: a connection of session %s lives, which has ended there", n.name, id.Short())
			case late > lateness+driftOf(f):
				w.fail("(1) %s: a connection of session %s lives %v past its deadline", n.name, id.Short(), late)
			case f.idle > 0 && now.Sub(w.book.lastUsedLocked(f)) > f.idle+idleGrace+lateness:
				w.fail("(1) %s: a connection of session %s lives %v past its idle timeout", n.name, id.Short(), now.Sub(w.book.lastUsedLocked(f))-f.idle)
			}
		}
		w.book.mu.Unlock()
	}
}

// checkOrders checks the progress of kills (3).
func (w *world) checkOrders() {
	b := w.book
	b.mu.Lock()
	defer b.mu.Unlock()
	open := b.orders[:0]
	for _, o := range b.orders {
		for n := range o.left {
			w.checkOrderLocked(o, n)
		}
		switch {
		case time.Now().After(o.fact.deadline): // the session has expired
		case len(o.left) > 0:
			open = append(open, o)
		default:
			b.done = append(b.done, o)
		}
	}
	b.orders = open
}

func (w *world) checkOrderLocked(o *order, n *node) {
	now, l := time.Now(), n.running()
	if l == nil {
		return
	}
	n.mu.Lock()
	at := n.ended[o.fact.id]
	n.mu.Unlock()
	_, err := l.table.ByID(o.fact.id)
	if o.new[n] = o.new[n] || errors.Is(err, session.ErrNotFound); at.IsZero() && ended(err) {
		at, o.new[n] = now, true
	}
	since := w.together(o.by, n)
	within, from := w.bound(), o.at
	if since.After(o.at.Add(-healing)) { // the node was unreachable or has just come back
		within, from = healing, later(since, o.at)
	}
	switch {
	case !at.IsZero():
		delete(o.left, n)
		if within != healing && !o.new[n] && !since.IsZero() {
			w.book.worst = max(w.book.worst, at.Sub(o.at))
		}
	case err == nil && l.engine.Ready() && !since.IsZero() && now.Sub(from) > within && now.Before(o.fact.deadline):
		delete(o.left, n) // report it only once
		w.fail("(3) %s: session %s lives %v after it was ended at %s; the two have been in touch for %v", n.name, o.fact.id.Short(), now.Sub(o.at), o.by.name, now.Sub(since))
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
