// SPDX-License-Identifier: Apache-2.0

package search

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

const (
	// sumDelay is more than the time that package audit lets a sum of connections wait.
	sumDelay = 5 * time.Hour
	// limitCrash and limitRestore are values of api.AuditedAccess.Limit.
	limitCrash   = "crash"
	limitRestore = "restore"
)

// place is where a line is: the number that the index has given to its file, and its offset in bytes.
type place struct{ file, offset uint32 }

// tracker makes accesses from the records of one node, by counting connections and closes. It takes the records in
// the order of the trail. That is not the order of their times, because a sum is written hours after its events.
//
// A tracker holds the histories that later records can still change, by the session that has their connections now.
type tracker map[session.ID][]*history

// history has the accesses of a session to one service, from one address, under one account and by the same grants.
type history struct {
	user             session.Identity // only the names
	service, account string
	source           netip.Addr
	grants           []string
	accesses         []access // never empty, the latest last
	lines            []place  // of all records that have changed it
}

// access is a time with connections.
type access struct {
	span
	line         uint64      // of its first record
	cutAt        int         // if positive, the history's lines from this index on don't need the earlier ones
	session      session.ID  // in which it began
	opened, open int         // connections; open is negative if the trail lacks an opening
	sums         []pausedSum // clones share it, so never change it in place
	closed       time.Time   // of the last close
	reason       string      // of the last close
	closedIn     session.ID  // the session of the last close
	laterGrants  []string    // that its requests have needed; clones share it, too

	// An access with open connections cannot have outlasted its session, or a crash.
	endedBy time.Time
	limit   string
	crashed bool // later records belong to other accesses
}

// pausedSum is a sum that can hide pauses. The user was connected at both of its ends.
type pausedSum struct {
	span
	noRoom bool
}

// add takes the next record. Line is its number.
func (t tracker) add(r *api.AuditRecord, line uint64, at place) {
	switch {
	case r.Action == api.AuditConnection, r.Action == api.AuditClose:
		h := t.historyOf(r)
		a := accessOf(r, line)
		if h.learnUser(r) {
			a.cutAt = len(h.lines)
		}
		h.add(a)
		h.lines = append(h.lines, at)
	case r.Action == api.AuditRequest && r.Grants != nil && r.Repeats.Since.IsZero(): // a sum comes too late
		t.addGrants(r, at)
	case r.Action == api.AuditEnd:
		t.endSession(r.Session, r, at)
		for _, s := range r.Listed() {
			t.endSession(s.ID, r, at)
		}
	case isCrash(r):
		t.crash(r.Time, limitCrash, at)
	case isRestore(r):
		t.crash(r.Time, limitRestore, at)
	}
}

// addGrants gives the grants of a web request to the open accesses that can have carried it.
func (t tracker) addGrants(r *api.AuditRecord, at place) {
	for _, h := range t[r.Session] {
		if h.isOpen() && h.service == r.Service && h.source == r.Source.Addr() {
			h.latest().laterGrants = union(h.latest().laterGrants, *r.Grants)
			h.lines = append(h.lines, at)
		}
	}
}

// union returns a list with the names that it lacks. It changes neither list.
func union(list, names []string) []string {
	for _, name := range names {
		if !slices.Contains(list, name) {
			list = append(slices.Clip(list), name)
		}
	}
	return list
}

func isCrash(r *api.AuditRecord) bool {
	return r.Action == api.AuditGap && strings.HasPrefix(r.Message, phrase.Crash)
}

func isRestore(r *api.AuditRecord) bool {
	return r.Action == api.AuditPolicy && r.By == session.ByRestore
}

// accessOf returns what one record of a connection or a close says.
func accessOf(r *api.AuditRecord, line uint64) access {
	a := access{line: line, session: r.Session}
	a.include(r.Time)

	closes := 0
	switch {
	case !r.Repeats.Since.IsZero():
		a.include(r.Repeats.Since)
		if !r.Repeats.Unbroken {
			a.sums = []pausedSum{{a.span, r.Repeats.NoRoom}}
		}
		closes = r.Repeats.Closed
		if r.Action == api.AuditConnection {
			a.opened = r.Repeats.Count
		}
	case r.Action == api.AuditConnection:
		a.opened = 1
	default:
		closes = 1
	}

	a.open = a.opened - closes
	if closes > 0 {
		a.closed = r.Time
		a.closedIn = r.Session
		a.reason = cmp.Or(strings.Clone(r.Reason), api.AccessClosed)
	}
	return a
}

func (t tracker) historyOf(r *api.AuditRecord) *history {
	var grants []string
	if r.Grants != nil {
		grants = *r.Grants
	}

	h := t.find(r.Session, r.Subject, r.Service, r.Account, r.Source.Addr(), grants)
	if h == nil {
		h = &history{service: strings.Clone(r.Service), account: strings.Clone(r.Account), source: r.Source.Addr(),
			grants: grants}
		t[r.Session] = append(t[r.Session], h)
	}
	return h
}

// learnUser takes the names from the first record that has a user, which some closes lack. It reports whether a later
// record repeats those names.
func (h *history) learnUser(r *api.AuditRecord) (repeats bool) {
	if u := &h.user; u.Subject != "" {
		return r.Subject == u.Subject && r.Issuer == u.Issuer && r.UserName == u.UserName && r.UPN == u.UPN &&
			r.Email == u.Email
	}

	h.user = session.Identity{Issuer: strings.Clone(r.Issuer), Subject: strings.Clone(r.Subject),
		UserName: strings.Clone(r.UserName), UPN: strings.Clone(r.UPN), Email: strings.Clone(r.Email)}
	return false
}

func (t tracker) find(id session.ID, subject, service, account string, source netip.Addr, grants []string) *history {
	for _, h := range t[id] {
		isOtherUser := subject != "" && h.user.Subject != "" && subject != h.user.Subject
		isSameWay := h.account == account && h.source == source && slices.Equal(h.grants, grants)
		if !isOtherUser && h.service == service && isSameWay {
			return h
		}
	}
	return nil
}

func (h *history) latest() *access { return &h.accesses[len(h.accesses)-1] }

// isOpen reports whether the records leave a connection open.
func (h *history) isOpen() bool { return h.latest().open > 0 && !h.latest().crashed }

// add appends an access, and merges it with those before it that are open or overlap it.
func (h *history) add(a access) {
	for len(h.accesses) > 0 {
		before := h.latest()
		isOver := before.open <= 0 && before.last.Before(a.first)
		if before.crashed || isOver {
			break
		}

		a = merge(*before, a)
		h.accesses = h.accesses[:len(h.accesses)-1]
	}
	h.accesses = append(h.accesses, a)
}

func merge(a, next access) access {
	a.include(next.first)
	a.include(next.last)
	a.opened += next.opened
	a.open += next.open
	a.sums = append(slices.Clip(a.sums), next.sums...)
	a.laterGrants = union(a.laterGrants, next.laterGrants)

	if !next.closed.IsZero() && !next.closed.Before(a.closed) {
		a.closed = next.closed
		a.closedIn = next.closedIn
		a.reason = next.reason
	}
	return a
}

// endSession takes the end of a session. The closes of its connections can still follow.
func (t tracker) endSession(id session.ID, end *api.AuditRecord, at place) {
	next, err := session.ParseID(end.By)
	isTakenOver := end.Reason == string(session.ReasonSuperseded) && err == nil && next != id

	for _, h := range slices.Clone(t[id]) {
		if !h.isOpen() {
			continue
		}

		h.lines = append(h.lines, at)
		if isTakenOver {
			t.move(h, id, next)
		} else {
			h.latest().limitTo(end.Time, end.Reason)
		}
	}
}

func (a *access) limitTo(end time.Time, why string) {
	if a.endedBy.IsZero() {
		a.endedBy = end
		a.limit = strings.Clone(why)
	}
}

// move gives a history to the session that has taken over its connections. That session can have records already.
func (t tracker) move(h *history, from, to session.ID) {
	if other := t.find(to, h.user.Subject, h.service, h.account, h.source, h.grants); other != nil {
		t.remove(to, other)
		for _, a := range other.accesses {
			a.cutAt = 0 // only the lines before the takeover have the history's names
			h.add(a)
		}
		h.lines = append(h.lines, other.lines...)
	}

	t.remove(from, h)
	t[to] = append(t[to], h)
}

func (t tracker) remove(id session.ID, h *history) {
	t[id] = slices.DeleteFunc(t[id], func(other *history) bool { return other == h })
	if len(t[id]) == 0 {
		delete(t, id)
	}
}

// crash takes the record that an agent writes at its start after a crash or a restore. No connection has outlasted that.
func (t tracker) crash(restart time.Time, why string, at place) {
	for _, histories := range t {
		for _, h := range histories {
			if h.isOpen() {
				h.latest().limitTo(restart, why)
				h.latest().crashed = true
				h.lines = append(h.lines, at)
			}
		}
	}
}

// settle removes and returns the histories that no record after a time can change.
func (t tracker) settle(now time.Time) (settled []*history) {
	for id, histories := range t {
		for _, h := range slices.Clone(histories) {
			a := h.latest()
			mayLast := a.open > 0 && a.endedBy.IsZero()
			if !mayLast && now.Sub(a.reach().last) > sumDelay {
				t.remove(id, h)
				settled = append(settled, h)
			}
		}
	}
	return settled
}

// forgetBefore removes the histories whose records are all in files before the one with a number.
func (t tracker) forgetBefore(file uint32) {
	for id, histories := range t {
		for _, h := range slices.Clone(histories) {
			if !slices.ContainsFunc(h.lines, func(at place) bool { return at.file >= file }) {
				t.remove(id, h)
			}
		}
	}
}

// reach returns the longest time that an access with a known end or limit can have lasted.
func (a *access) reach() span {
	s := a.span
	if a.open > 0 && !a.endedBy.IsZero() {
		s.include(a.endedBy)
	}
	return s
}

// clone returns a tracker that can change while others read t.
func (t tracker) clone() tracker {
	clone := make(tracker, len(t))
	for id, histories := range t {
		clone[id] = cloneHistories(histories)
	}
	return clone
}

func cloneHistories(histories []*history) (clones []*history) {
	for _, h := range histories {
		c := *h
		c.accesses = slices.Clone(h.accesses)
		c.lines = slices.Clip(h.lines) // an append then makes a copy
		clones = append(clones, &c)
	}
	return clones
}
