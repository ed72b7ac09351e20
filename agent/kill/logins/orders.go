// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Filter selects logins by their session and their service. Session.Ended is nil only if the session is live.
type Filter func(s *session.Session, service string) bool

// Order is an order whose sessions have ended on this node.
type Order struct {
	End   session.End
	Began session.Instant
	// Means selects the logins of the order's people. A kill ends those among them whose sessions are not live.
	Means Filter
	// Patience is how long to wait for processes to exit.
	Patience time.Duration
}

// Conclude ends what is left to end for an order, and waits for that. It reports what the order has ended, no matter who
// was faster, and all that earlier orders have left of the same people.
func (t *Tracker) Conclude(ctx context.Context, o Order) Report {
	r := newReport(t.Clock)
	if !t.isOn() {
		return r.Report
	}

	if o.End.IsKill() {
		t.reportUntracked(r, o.Means)
	}

	meant, err := t.applyOrder(ctx, o)
	if err != nil {
		r.Error = err.Error()
	}
	if len(meant) == 0 {
		return r.Report
	}

	await := reaper.ListOptions{Patience: o.Patience, Running: true}
	for id := range meant {
		await.Await = append(await.Await, id)
	}
	list, err := t.list(ctx, await)
	if err != nil {
		r.Error = err.Error()
	}

	for i := range list {
		status := &list[i]
		switch m, isMeant := meant[status.ID]; {
		case !isMeant:
		case m.goesOn:
			r.addGoingOn(&m.owner, status)
		default:
			r.addOutcome(&m.owner, status, m.byThisOrder)
			if m.byThisOrder || o.End.IsKill() {
				r.addSurvivors(&m.owner, status)
			}
		}
	}
	t.Wake() // for the audit trail
	return r.sorted(reaper.MaxListed)
}

// meantLogin is a login that an order reports.
type meantLogin struct {
	owner       owner
	byThisOrder bool
	goesOn      bool // otherwise it gets SIGKILL
}

// applyOrder returns the logins that the order reports, by their IDs.
func (t *Tracker) applyOrder(ctx context.Context, o Order) (map[uint64]meantLogin, error) {
	t.reviewing.Lock()
	defer t.reviewing.Unlock()

	if err := t.refreshLocked(ctx, false); err != nil {
		return nil, err
	}
	o.Means = t.byPersonLocked(o.Means)
	_, err := t.reviewLocked(ctx, func(l *login) *session.End {
		if o.End.IsKill() && l.owner.Began < o.Began && o.Means(l.asEnded(), l.owner.Service) {
			return &o.End
		}
		return nil
	})

	meant := map[uint64]meantLogin{}
	leavesProcesses := o.End.Reason == session.ReasonProvider || o.End.Reason == session.ReasonMaintenance
	for _, l := range t.all() {
		if leavesProcesses && !l.isEnding() {
			if s := t.followLocked(l); s.Ended != nil && o.Means(s, l.owner.Service) {
				meant[l.id] = meantLogin{owner: t.ownerNow(l.owner, s, false), goesOn: true}
			}
		}
		if !l.killed && l.status.Ended == 0 {
			continue
		}

		isCause := l.cause != nil && l.cause.At.Equal(o.End.At)
		if isCause || o.Means(l.asEnded(), l.owner.Service) {
			wasDone := l.isDone() && l.status.Outcome.Done < o.Began
			meant[l.id] = meantLogin{owner: l.owner, byThisOrder: isCause || !wasDone}
		}
	}
	return meant, err
}

// byPersonLocked widens a filter: if it selects a login whose session has ended, it selects all such logins of that person.
// The others can be from before the person has joined a group. The function needs Tracker.reviewing.
func (t *Tracker) byPersonLocked(selects Filter) Filter {
	type person struct{ issuer, subject string }

	people := map[person]bool{}
	for _, l := range t.all() {
		if s := t.followLocked(l); s.Ended != nil && selects(s, l.owner.Service) {
			people[person{s.Identity.Issuer, s.Identity.Subject}] = true
		}
	}

	return func(s *session.Session, service string) bool {
		return (s.Ended != nil && people[person{s.Identity.Issuer, s.Identity.Subject}]) || selects(s, service)
	}
}

// followLocked brings the session of a login up to date, and returns it for a Filter. It needs Tracker.reviewing.
func (t *Tracker) followLocked(l *login) *session.Session {
	s, known := t.Table.LastExtension(l.session)
	l.session = s
	if !known {
		return l.asEnded()
	}
	return &s
}

// asEnded returns the session of a login that is not live, for a Filter.
func (l *login) asEnded() *session.Session {
	s := l.session
	if s.Ended == nil {
		s.Ended = &session.End{Reason: session.ReasonAbsolute, At: s.Deadline}
	}
	return &s
}

// Running reports the processes of some logins, as Report.Ended, with up to limit descriptions. It ends nothing.
func (t *Tracker) Running(ctx context.Context, selects Filter, limit int) Report {
	owners, err := t.selectOwners(ctx, func() Filter { return selects })
	return t.running(ctx, newReport(t.Clock), owners, err, (*reporter).addRunning, limit)
}

// Revoked is Running for only those logins that go on after a provider's revocation.
func (t *Tracker) Revoked(ctx context.Context, selects Filter, limit int) Report {
	owners, err := t.selectOwners(ctx, func() Filter { return selects })
	maps.DeleteFunc(owners, func(_ uint64, o *owner) bool { return !o.Revoked.holds() })
	return t.running(ctx, newReport(t.Clock), owners, err, (*reporter).addRunning, limit)
}

// Preview is Running for the dry run of a kill. It also finds the other ended sessions of the same people, as Conclude does.
func (t *Tracker) Preview(ctx context.Context, selects Filter, forMaintenance bool) Report {
	r := newReport(t.Clock)
	add := (*reporter).addGoingOn
	if !forMaintenance {
		add = (*reporter).addForecast
		t.reportUntracked(r, selects)
	}

	owners, err := t.selectOwners(ctx, func() Filter { return t.byPersonLocked(selects) })
	return t.running(ctx, r, owners, err, add, reaper.MaxListed)
}

// running reports the results of selectOwners. It holds no lock while it waits for connectors, so it delays no kill.
func (t *Tracker) running(ctx context.Context, r *reporter, owners map[uint64]*owner, err error,
	add func(*reporter, *owner, *status), limit int) Report {
	var list []status
	if len(owners) > 0 {
		list, err = t.list(ctx, reaper.ListOptions{Await: slices.Collect(maps.Keys(owners)), Running: true})
	}
	if err != nil {
		r.Error = err.Error()
	}

	for i := range list {
		if o := owners[list[i].ID]; o != nil && r.isReached(&list[i]) {
			add(r, o, &list[i])
		}
	}
	return r.sorted(limit)
}

// selectOwners returns the owners of the selected logins, by their IDs. It calls makeFilter after a refresh, with
// Tracker.reviewing held.
func (t *Tracker) selectOwners(ctx context.Context, makeFilter func() Filter) (map[uint64]*owner, error) {
	if !t.isOn() {
		return nil, nil
	}

	t.reviewing.Lock()
	defer t.reviewing.Unlock()

	if err := t.refreshLocked(ctx, false); err != nil {
		return nil, err
	}

	owners := map[uint64]*owner{}
	selects := makeFilter()
	for _, l := range t.all() {
		if s := t.followLocked(l); selects(s, l.owner.Service) {
			owners[l.id] = new(t.ownerNow(l.owner, s, s.Ended == nil))
		}
	}
	return owners, nil
}
