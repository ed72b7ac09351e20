// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// recentEndings remembers the sessions that have ended on this node, for reports. Gossip or a cutoff can end a session before the
// order arrives that asks for the report.
type recentEndings struct {
	room int

	mu        sync.Mutex
	byID      map[session.ID]recentEnding
	fifo      []session.ID    // the keys of byID, oldest first
	overflown session.Instant // when a session was last forgotten for lack of room; zero: never
}

type recentEnding struct {
	number uint64 // see EndedSession
	at     session.Instant
}

const (
	recentRoom = 2 * session.DefaultMaxSessions // 48 bytes each
	recentAge  = time.Minute
)

func newRecentEndings(room int) *recentEndings {
	return &recentEndings{room: room, byID: map[session.ID]recentEnding{}}
}

func (r *recentEndings) add(endings []session.Ending, now session.Instant) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range endings {
		if _, ok := r.byID[e.Session.ID]; !ok {
			ending := recentEnding{at: now}
			if len(e.Conns) > 0 {
				ending.number = e.Number
			}
			r.byID[e.Session.ID] = ending
			r.fifo = append(r.fifo, e.Session.ID)
		}
	}
	for len(r.fifo) > 0 {
		young := now.Sub(r.byID[r.fifo[0]].at) <= recentAge
		if young && len(r.fifo) <= r.room {
			return
		}
		if young {
			r.overflown = now
		}
		delete(r.byID, r.fifo[0])
		r.fifo = r.fifo[1:]
	}
}

// of returns the sessions in ids that have ended recently. all is false if the list may be incomplete.
func (r *recentEndings) of(ids []session.ID, now session.Instant) (list []EndedSession, all bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range ids {
		if e, ok := r.byID[id]; ok {
			list = append(list, EndedSession{id, e.number})
		}
	}
	return list, len(list) == len(ids) || r.overflown == 0 || now.Sub(r.overflown) > recentAge
}

// Ended notes that a session has ended on this node. Call it from session.Observer.Ended.
func (e *Engine) Ended(ending session.Ending) {
	e.recent.add([]session.Ending{ending}, e.cfg.Clock.Coarse())
}

// reporter reports the outcome of kills to the nodes that ordered them. Orders that arrive while it waits share one report.
type reporter struct {
	engine *Engine

	mu     sync.Mutex
	orders map[orderName]*order
	queue  []*order
	ids    int // sessions that wait for a report, in all orders
	seen   int // sessions in all orders
	wake   chan struct{}
}

const (
	reporters  = 8 // goroutines
	maxOrders  = 1024
	maxWaiting = 131_072                        // sessions that wait for a report
	maxSeen    = 2 * session.DefaultMaxSessions // sessions in all orders
	orderAge   = 5 * time.Minute                // until an order without new sessions is forgotten
)

// orderName identifies a kill of another node.
type orderName struct {
	node  string
	epoch uint64
	kill  uint64
}

// order is a kill of another node.
type order struct {
	name    orderName
	peer    *peer
	seen    map[session.ID]bool
	waiting []session.ID    // for a report
	first   session.Instant // when the first session in waiting arrived
	last    session.Instant // when the last session arrived
	part    uint64          // the number of the last report
	undone  bool            // the end of a session in waiting is not on the disk
}

func newReporter(e *Engine) *reporter {
	return &reporter{engine: e, orders: map[orderName]*order{}, wake: make(chan struct{}, 1)}
}

// order adds a session that was ended by order. It returns false if there is no room, so that the other node repeats the order.
func (r *reporter) order(a *arrival, durable bool) bool {
	if a.peer == nil {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	name := orderName{a.peer.name, a.epoch, a.kill}
	o := r.orders[name]
	if o == nil {
		if o = r.newOrderLocked(name, a); o == nil {
			return false
		}
	}
	o.last = a.at
	if o.seen[a.rec.ID] {
		return true
	}
	if r.ids >= maxWaiting || r.seen >= maxSeen {
		r.forgetLocked(a.at)
		return false
	}
	o.seen[a.rec.ID] = true
	r.seen++
	if len(o.waiting) == 0 {
		o.first = a.at
		r.queue = append(r.queue, o)
	}
	o.waiting = append(o.waiting, a.rec.ID)
	o.undone = o.undone || !durable
	r.ids++
	wait.Wake(r.wake)
	return true
}

func (r *reporter) newOrderLocked(name orderName, a *arrival) *order {
	r.forgetLocked(a.at)
	if len(r.orders) >= maxOrders {
		return nil
	}
	o := &order{name: name, peer: a.peer, seen: map[session.ID]bool{}}
	r.orders[name] = o
	return o
}

// forgetLocked deletes old orders.
func (r *reporter) forgetLocked(now session.Instant) {
	for name, o := range r.orders {
		if len(o.waiting) == 0 && now.Sub(o.last) > orderAge {
			r.seen -= len(o.seen)
			delete(r.orders, name)
		}
	}
}

// task is a report to make.
type task struct {
	peer   *peer
	ids    []session.ID
	report *wire.Report
	first  session.Instant
}

func (r *reporter) next() (task, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.queue) == 0 {
		return task{}, false
	}
	o := r.queue[0]
	if r.queue = r.queue[1:]; len(r.queue) > 0 {
		wait.Wake(r.wake) // another reporter
	}
	o.part++
	t := task{peer: o.peer, ids: o.waiting, first: o.first, report: &wire.Report{Kill: o.name.kill, Part: o.part, Covered: uint32(len(o.waiting))}}
	if o.undone {
		t.report.Error = "sessions were terminated, but a disk error means that a restart could restore them"
	}
	r.ids -= len(o.waiting)
	o.waiting, o.undone = nil, false
	return t, true
}

// run makes reports until ctx is done.
func (r *reporter) run(ctx context.Context) {
	for {
		t, ok := r.next()
		if ok {
			r.engine.working.Add(1)
			r.report(ctx, t)
			r.engine.working.Add(-1)
			continue
		}
		select {
		case <-r.wake:
		case <-ctx.Done():
			return
		}
	}
}

// endings returns the sessions that have ended. It waits briefly for those that are just ending. all is false if the list may be
// incomplete.
func (r *reporter) endings(ctx context.Context, ids []session.ID) (list []EndedSession, all bool) {
	e := r.engine
	for until := e.cfg.Clock.Boot().Add(endingTimeout); ; {
		now := e.cfg.Clock.Boot()
		list, all = e.recent.of(ids, now)
		if len(list) >= len(ids) || now >= until || !sleepUntil(ctx, e.cfg.Clock, now.Add(endingTimeout/20), nil) {
			return list, all
		}
	}
}

// endingTimeout also delays reports about sessions that this node never had.
const endingTimeout = 100 * time.Millisecond

func (r *reporter) report(ctx context.Context, t task) {
	r.fill(ctx, t.report, t.ids, t.first)
	key := outboxKey{kind: wire.Item_REPORT, n: t.report.Kill, name: strconv.FormatUint(t.report.Part, 10)}
	r.engine.put(t.peer, key, encodeReport(t.report), r.engine.cfg.Clock.Boot(), nil, nil)
}

// fill waits for the connections of ended sessions, and notes their outcome. The order arrived at the instant first.
func (r *reporter) fill(ctx context.Context, report *wire.Report, ids []session.ID, first session.Instant) {
	e := r.engine
	endings, all := r.endings(ctx, ids)
	report.StatementsChecked = all
	if len(endings) > 0 {
		o, err := e.cfg.Host.Outcome(ctx, endings)
		report.Destroyed, report.Gone, report.Left = uint32(o.Destroyed), uint32(o.Gone), uint32(o.Left)
		report.StatementsCancelled, report.StatementsMayRun = uint32(o.Statements.Cancelled), uint32(o.Statements.MayRun)
		report.Unverified = !o.Verified
		if err != nil {
			report.Error, report.StatementsChecked = err.Error(), false
		}
	}
	report.Unverified = report.Unverified || !all
	report.Took = uint64(e.cfg.Clock.Boot().Sub(first))
}
