// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// fact has the true state of a session, in the simulation's time.
type fact struct {
	id             session.ID
	key            session.Key
	subject        string
	born, deadline time.Time
	idle           time.Duration
	follows        *fact // the session that this one replaced

	// The book's lock guards these fields.
	nextNode *node // node that the user will use next; only the driver reads it
	user     *node // node of the last use
	used     time.Time
	uses     map[*node]time.Time // time of the last use at each node
	useUntil time.Time
	killed   bool // killed at some node
	followed bool // replaced by another session
	doubted  bool // counted in book.doubts
	over     bool // a kill or an idle timeout has ended it somewhere
}

// order is a kill that must reach all nodes.
type order struct {
	fact *fact
	by   *node
	at   time.Time
	left map[*node]bool // nodes where the session has not ended yet
	new  map[*node]bool // nodes that learned of the end before they knew the session
}

// book has the true state of all sessions.
type book struct {
	world *world

	mu      sync.Mutex
	facts   map[session.ID]*fact
	list    []*fact
	orders  []*order // kills that some node has not applied yet
	done    []*order
	final   []*fact                // killed with exit status 0
	cutoffs map[string][]time.Time // times of the cutoffs of each subject

	events, kills int
	worst         time.Duration // longest time of a kill to a reachable node
	late          time.Duration // longest life of a connection after its session's deadline
	doubts        int           // sessions that a cutoff ended although they were younger
	elsewhere     int           // sessions that an idle timeout ended at a node that did not know of their use
}

func newBook(w *world) *book {
	return &book{world: w, facts: map[session.ID]*fact{}, cutoffs: map[string][]time.Time{}}
}

// add records a new session of a node.
func (b *book) add(n *node, s session.Session, useFor time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f := &fact{id: s.ID, key: s.Key, subject: s.Identity.Subject, born: n.when(s.Born), deadline: n.when(s.Ends), idle: s.IdleTimeout,
		follows: b.facts[s.Supersedes], nextNode: n, user: n, used: time.Now(), uses: map[*node]time.Time{n: time.Now()}, useUntil: time.Now().Add(useFor)}
	b.facts[f.id] = f
	b.list = append(b.list, f)
}

// order records that a node is about to kill a session.
func (b *book) order(by *node, f *fact) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.orderLocked(by, f)
}

func (b *book) orderLocked(by *node, f *fact) {
	b.kills++
	f.over = true
	o := &order{fact: f, by: by, at: time.Now(), left: map[*node]bool{}, new: map[*node]bool{}}
	for _, n := range b.world.nodes {
		o.left[n] = true
	}
	b.orders = append(b.orders, o)
}

// clockSlack is the largest error when nodes compare their clocks.
const clockSlack = 100 * time.Millisecond

// raise records that a node is about to revoke all sessions of a subject.
func (b *book) raise(by *node, subject string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	b.cutoffs[subject] = append(b.cutoffs[subject], now)
	for _, f := range b.list {
		if f.subject == subject && !f.over && f.born.Add(clockSlack).Before(now) && now.Before(f.deadline) {
			b.orderLocked(by, f)
		}
	}
}

// settled returns the killed sessions that have ended on all nodes, except perhaps n.
func (b *book) settled(n *node) (ids []session.ID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, o := range b.done {
		ids = append(ids, o.fact.id)
	}
	for _, o := range b.orders {
		if len(o.left) == 1 && o.left[n] {
			ids = append(ids, o.fact.id)
		}
	}
	return ids
}

// use records the use of a session at a node.
func (b *book) use(f *fact, n *node) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f.user, f.used, f.uses[n] = n, time.Now(), time.Now()
}

// noteEnd checks that the end of a session at a node has a valid reason.
func (b *book) noteEnd(n *node, e session.Ending) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f, now := b.facts[e.Session.ID], time.Now()
	if f == nil {
		return // the session is still being created
	}
	just, reason := true, e.Session.Ended.Reason
	switch reason {
	case session.ReasonKilled:
		just = slices.ContainsFunc(b.list, func(g *fact) bool { return g.killed && (g == f || f.comesFrom(g)) })
		f.over = true
	case session.ReasonSuperseded:
		just = f.followed || b.rivalLocked(f)
	case session.ReasonCutoff:
		just = b.raised(f) || b.doubtLocked(f)
	case session.ReasonAbsolute:
		just = !now.Before(f.deadline.Add(-driftOf(f) - clockSlack))
	case session.ReasonIdle:
		just = b.idleLocked(n, f, now)
	default:
		just = false
	}
	if !just {
		b.world.fail("(5, 7) %s: session %s ends for %s, used %v ago at %s, %v before its deadline, idle %v, linked %v", n.name, f.id.Short(), reason,
			now.Sub(f.used), f.user.name, f.deadline.Sub(now), f.idle, now.Sub(b.world.together(n, f.user)))
	}
}

// rivalLocked reports whether another session can have replaced f. Disconnected nodes can both replace the same session. One replacement
// survives.
func (b *book) rivalLocked(f *fact) bool {
	rival := slices.ContainsFunc(b.list, func(g *fact) bool { return g != f && g.key == f.key && !f.comesFrom(g) })
	f.over = f.over || rival
	return rival
}

// doubtLocked reports whether a cutoff may end a younger session. A node that cannot compare the two clocks does so, for example after a
// restart. The session then ends everywhere.
func (b *book) doubtLocked(f *fact) bool {
	if len(b.cutoffs[f.subject]) == 0 {
		return false
	}
	if !f.doubted {
		f.doubted, f.over = true, true
		b.doubts++
	}
	return true
}

// idleLocked reports whether a node may end a session because of its idle timeout.
func (b *book) idleLocked(n *node, f *fact, now time.Time) bool {
	if f.over {
		return true
	}
	f.over = true
	if !now.Before(f.used.Add(f.idle - clockSlack)) {
		return true
	}
	if b.knowsUses(n, f, now) {
		return false // (5)
	}
	b.elsewhere++
	return true
}

// knowsUses reports whether a node must know all uses of a session within its idle timeout. It may miss a use that a node recorded before
// a restart, or just before the nodes were connected.
func (b *book) knowsUses(n *node, f *fact, now time.Time) bool {
	for user, at := range f.uses {
		if now.Sub(at) > f.idle {
			continue
		}
		since, l := b.world.together(n, user), user.running()
		if since.IsZero() || now.Sub(since) <= agreeing || l.since.After(at) {
			return false
		}
	}
	return true
}

// driftOf returns the largest clock drift during a session's life.
func driftOf(f *fact) time.Duration { return f.deadline.Sub(f.born) / 5000 }

// raised reports whether a session can be older than a cutoff of its subject.
func (b *book) raised(f *fact) bool {
	return slices.ContainsFunc(b.cutoffs[f.subject], func(at time.Time) bool { return f.born.Before(at.Add(clockSlack)) })
}

// comesFrom reports whether f replaced g, directly or through other sessions.
func (f *fact) comesFrom(g *fact) bool {
	return f.follows != nil && (f.follows == g || f.follows.comesFrom(g))
}

// lastUsedLocked returns the last use of a session or of any other session with its key.
func (b *book) lastUsedLocked(f *fact) (at time.Time) {
	for _, g := range b.list {
		if g.key == f.key {
			at = later(at, g.used)
		}
	}
	return at
}
