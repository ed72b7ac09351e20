// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	// clockCheck is the longest time until a change of the wall clock, or the end of a suspend, is noticed.
	clockCheck = time.Second
	// clockStep is the smallest such change that counts.
	clockStep = 200 * time.Millisecond
	// shortestPause is the least time between two searches for due reviews.
	shortestPause = 50 * time.Millisecond
)

// subjects is a set, with the ID of each subject's session if that is known.
type subjects map[subject]session.ID

// liveConnection is a connection with its session.
type liveConnection struct {
	session session.Session
	*session.Connection
}

func (a *Authorizer) liveConnections(sel session.Selector) (list []liveConnection) {
	for _, e := range a.Table.Select(sel, false) {
		if e.Session.Method == session.MethodDrill { // no rule applies to its streams
			continue
		}
		for _, c := range e.Conns {
			list = append(list, liveConnection{e.Session, c})
		}
	}
	return list
}

// ReviewSoon makes Run review the connections of a session. Those that are being set up are Stale at once. It does not
// block.
func (a *Authorizer) ReviewSoon(id session.ID) {
	a.changes.note(a.Clock.Boot(), id)

	a.mu.Lock()
	a.due[id] = true
	a.mu.Unlock()
	wait.Wake(a.wake)
}

// Run reviews open connections and requests until ctx is done: those of the sessions from ReviewSoon, and from time to
// time those under a rule about the time or a policy engine.
func (a *Authorizer) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { a.reviewOnTime(ctx, &running) })

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-a.wake:
		}

		a.mu.Lock()
		due := slices.Collect(maps.Keys(a.due))
		a.due = map[session.ID]bool{}
		a.mu.Unlock()
		a.review(ctx, a.affectedBy(due), afterChange, &running)
	}
}

// reviewOnTime carries out the reviews that are due, until ctx is done. It sleeps while there is no watch.
func (a *Authorizer) reviewOnTime(ctx context.Context, asking *sync.WaitGroup) {
	began := time.Now()
	wallAtStart := func() time.Time { return a.Clock.Wall().Round(0).Add(-time.Since(began)) }

	for known := wallAtStart(); ctx.Err() == nil; {
		upTo := a.Clock.Boot()
		if present := wallAtStart(); present.Sub(known).Abs() >= clockStep { // all deadlines are out of date
			known = present
			a.changes.note(upTo)
			upTo = math.MaxInt64
		}

		due, next := a.watches.dueAt(upTo)
		a.review(ctx, due, onSchedule, asking)

		var timer <-chan time.Time
		if now := a.Clock.Boot(); len(due) > 0 || next != 0 {
			timer = time.After(session.Earliest(next, now.Add(clockCheck)).Sub(now))
		}
		wait.For(ctx, shortestPause)
		select {
		case <-ctx.Done():
		case <-a.watches.wake:
		case <-timer:
		}
	}
}

// ReviewAll asks policy about every live connection and open request. It ends those that policy no longer allows, and
// moves the deadlines of the others. It is a Sweep whose report nobody reads.
func (a *Authorizer) ReviewAll(ctx context.Context) {
	s := a.NewSweep()
	s.Start(ctx)
	s.Wait()
}

// ReviewConnectors ends the connections of the connectors that this node no longer knows. It asks no policy engine.
func (a *Authorizer) ReviewConnectors(ctx context.Context) {
	a.changes.note(a.Clock.Boot())
	for _, c := range a.liveConnections(session.Selector{All: true}) {
		name := servicename.Host(c.Service)
		if _, known := a.Agent.Labels(name); name != "" && !known {
			a.Agent.Cut(ctx, c.Connection, session.Refuse(session.ReasonConnectorRemoved, nil))
		}
	}
}

// Review is ReviewAll for the connections of some sessions, and for those that can have used their certificates.
func (a *Authorizer) Review(ctx context.Context, ids ...session.ID) {
	var asking sync.WaitGroup
	a.review(ctx, a.affectedBy(ids), afterChange, &asking)
	asking.Wait()
}

// affectedBy notes a change of some sessions, and returns the subjects that need a review.
func (a *Authorizer) affectedBy(ids []session.ID) subjects {
	if len(ids) == 0 {
		return nil
	}
	a.changes.note(a.Clock.Boot(), ids...)

	var list []liveConnection
	keys := map[session.Key]bool{}
	for _, id := range ids {
		list = append(list, a.liveConnections(session.Selector{ID: id.String()})...)
		if s, err := a.Table.ByID(id); err == nil {
			keys[s.Key] = true
		}
	}
	return a.subjectsOf(append(list, a.carriers(keys)...), keys)
}

// subjectsOf returns the subjects of some connections, and of the open requests with some keys. Nil means all keys.
func (a *Authorizer) subjectsOf(conns []liveConnection, keys map[session.Key]bool) subjects {
	all := subjects{}
	for _, r := range a.OpenRequests() {
		if keys == nil || keys[r.Key] {
			all[r.subject()] = session.ID{}
		}
	}
	for _, c := range conns {
		all[subjectOf(&c.session, c.Service)] = c.session.ID
	}
	return all
}

// occasion says why there is a review.
type occasion int

const (
	afterChange occasion = iota // of the policy or the session
	onSchedule
)

// review applies the rules to all subjects. It then begins to ask the engines, in goroutines of asking. So a slow
// engine delays no decision of the rules, and no other engine.
func (a *Authorizer) review(ctx context.Context, all subjects, why occasion, asking *sync.WaitGroup) {
	for of, id := range all {
		a.enforce(ctx, of, id)
	}

	round := a.engines.Load().Round()
	for of := range all {
		if round.Has(of.service) && (why == afterChange || a.beginTurn(of)) {
			asking.Go(func() { a.askAgain(ctx, round, of, why) })
		}
	}
}
