// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"strings"
)

// ByKey returns the live session of a client key. It returns ErrUnknownKey, or an *EndedError if the session has
// ended. A session whose deadline has passed counts as ended at once. All lookups return a suspended session with
// ErrSuspended.
func (t *Table) ByKey(k Key) (Session, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.byKey.get(k)
	if e == nil {
		return Session{}, ErrUnknownKey
	}
	return t.aliveLocked(e)
}

// ByID returns the live session with an ID. It returns ErrNotFound, or an *EndedError.
func (t *Table) ByID(id ID) (Session, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.byID[id]
	if e == nil {
		return Session{}, ErrNotFound
	}
	return t.aliveLocked(e)
}

// ByAddr returns the newest live session that is bound to a source address. It returns ErrUnknownKey if there is
// none. It returns ErrAddressShared if a session of another user was bound to the address at any time since that
// session began.
func (t *Table) ByAddr(a netip.Addr) (Session, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	bound := t.byAddr[a.Unmap()]
	var newest *entry
	for e := range bound {
		if e.ended == nil && (newest == nil || e.created > newest.created) {
			newest = e
		}
	}
	if newest == nil {
		return Session{}, ErrUnknownKey
	}
	for e := range bound {
		if !sameIdentity(e.identity.Identity, newest.identity.Identity) && e.livedAfter(newest.created) {
			return Session{}, ErrAddressShared
		}
	}
	return t.aliveLocked(newest)
}

// livedAfter reports whether a session lived at an instant of the wall clock, or later.
func (e *entry) livedAfter(created int64) bool {
	return e.ended == nil || e.ended.At.IsZero() || e.ended.At.UnixNano() >= created
}

func (t *Table) aliveLocked(e *entry) (Session, error) {
	if e.ended != nil {
		return t.sessionLocked(e), &EndedError{ID: e.id, End: *e.ended}
	}
	if now := t.cfg.Clock.Boot(); now >= e.endsAt(0) {
		if now < e.until && !t.informedLocked(now) {
			return t.sessionLocked(e), errNoNews
		}
		end := t.timeoutEndLocked(e, now)
		t.markLocked(e, &end) // the user can sign in again before the table ends the session
		return t.sessionLocked(e), &EndedError{ID: e.id, End: end}
	}
	if t.steps != nil && t.isSteppedOverLocked(e, t.cfg.Clock.Boot()) {
		return t.sessionLocked(e), errClockStep
	}
	if t.overdue[e.id] != 0 {
		return t.sessionLocked(e), errNoNews
	}
	return t.sessionLocked(e), nil
}

// Get returns the session with an ID, live or ended. A unique prefix of at least four characters is enough. It
// returns ErrNotFound.
func (t *Table) Get(prefix string) (Session, []*Connection, error) {
	prefix = strings.ToLower(prefix)
	if len(prefix) < 4 {
		return Session{}, nil, fmt.Errorf("session %q: %w: give at least four characters", prefix, ErrNotFound)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	var found *entry
	for e := range t.withPrefixLocked(prefix) {
		if found != nil {
			return Session{}, nil, fmt.Errorf("session %q: %w: several sessions match, "+
				"so give more characters", prefix, ErrNotFound)
		}
		found = e
	}
	if found == nil {
		return Session{}, nil, fmt.Errorf("session %q: %w", prefix, ErrNotFound)
	}
	return t.sessionLocked(found), found.connections(), nil
}

// Entry is a session and the connections it has now.
type Entry struct {
	Session Session
	Conns   []*Connection
}

// withPrefixLocked returns the entries whose ID begins with a prefix. With a whole ID it looks at one entry only.
func (t *Table) withPrefixLocked(prefix string) iter.Seq[*entry] {
	if id, err := ParseID(prefix); err == nil && id.String() == prefix {
		return func(yield func(*entry) bool) {
			if e := t.byID[id]; e != nil {
				yield(e)
			}
		}
	}
	return func(yield func(*entry) bool) {
		first, last := leavesWithPrefix(prefix)
		for leaf := first; leaf <= last; leaf++ {
			for e := t.leaves[leaf]; e != nil; e = e.next {
				if strings.HasPrefix(e.id.String(), prefix) && !yield(e) {
					return
				}
			}
		}
	}
}

// leavesWithPrefix returns the range of the leaves that can have IDs with a prefix. Four characters name one leaf.
func leavesWithPrefix(prefix string) (first, last int) {
	lowest, err := idEncoding.DecodeString((prefix + "0000")[:4])
	highest, _ := idEncoding.DecodeString((prefix + "zzzz")[:4]) // valid if the lowest is
	if err != nil || len(lowest) < 2 {
		return 0, -1
	}
	return int(LeafOf(ID{lowest[0], lowest[1]})), int(LeafOf(ID{highest[0], highest[1]}))
}

// Select returns the matching sessions, oldest first: only live ones, unless ended is set. It calls sel.Where without
// the lock.
func (t *Table) Select(sel Selector, ended bool) []Entry {
	if sel.IsZero() {
		return nil
	}
	sel.ID = strings.ToLower(sel.ID)
	resolved := t.resolveSelector(sel)
	var found []byAge
	var some []Entry
	for next := 0; next < len(t.leaves); {
		some, next = t.copyMatching(some[:0], &resolved, ended, next)
		if sel.Where != nil { // outside the lock: it may be slow
			some = slices.DeleteFunc(some, func(e Entry) bool { return !sel.Where(e.Session, e.Conns) })
		}
		kept := slices.Clone(some)
		for i := range kept {
			found = append(found, byAge{kept[i].Session.Created.UnixNano(), &kept[i]})
		}
	}
	slices.SortFunc(found, byAge.compare)
	list := slices.Grow([]Entry(nil), len(found))
	for _, e := range found {
		list = append(list, *e.Entry)
	}
	return list
}

// SelectIDs returns the IDs of the live sessions that Select returns. For many, it costs much less.
func (t *Table) SelectIDs(sel Selector) (ids []ID) {
	if sel.ID != "" || sel.Subject != "" || sel.Where != nil || sel.IsZero() {
		for _, e := range t.Select(sel, false) {
			ids = append(ids, e.Session.ID)
		}
		return ids
	}
	var found []place
	resolved := t.resolveSelector(sel)
	t.eachLive(func(e *entry) {
		if resolved.matches(e) {
			found = append(found, place{e.created, e.id})
		}
	})
	slices.SortFunc(found, place.compare)
	for _, p := range found {
		ids = append(ids, p.id)
	}
	return ids
}

// byAge stands for an Entry in a list that grows and is sorted. An Entry is too large to be moved often.
type byAge struct {
	created int64
	*Entry
}

func (a byAge) compare(b byAge) int {
	if a.created != b.created {
		return cmp.Compare(a.created, b.created)
	}
	return bytes.Compare(a.Session.ID[:], b.Session.ID[:])
}

// copyMatching appends the matching entries of some leaves, from the given one on, and returns the next leaf. It
// holds the lock only for those, so that deadlines need not wait.
func (t *Table) copyMatching(list []Entry, sel *resolvedSelector, ended bool, leaf int) ([]Entry, int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	note := func(e *entry) {
		if (e.ended == nil || ended) && sel.matches(e) {
			list = append(list, Entry{t.sessionLocked(e), e.connections()})
		}
	}
	if sel.ID != "" {
		for e := range t.withPrefixLocked(sel.ID) {
			if last := t.latestLocked(e); !ended && !strings.HasPrefix(last.id.String(), sel.ID) {
				e = last
			}
			note(e)
		}
		return list, len(t.leaves)
	}
	if sel.Subject != "" {
		for e := range t.candidatesLocked(sel.target()) {
			note(e)
		}
		return list, len(t.leaves)
	}
	for _, e := range t.leaves[leaf : leaf+leavesAtOnce] {
		for ; e != nil; e = e.next {
			note(e)
		}
	}
	return list, leaf + leavesAtOnce
}

// Connections returns the number of connections on this host. It includes those of ended sessions that are not closed
// yet.
func (t *Table) Connections() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.attached
}

// Count returns the number of live sessions.
func (t *Table) Count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.live
}

// CreatedBy returns the live sessions that administrators have created for which is returns true. It calls is with
// the lock held.
func (t *Table) CreatedBy(is func(creator *Identity) bool) (list []Session) {
	t.mu.Lock()
	for e := range t.created {
		if is(e.Creator) {
			list = append(list, t.sessionLocked(e))
		}
	}
	t.mu.Unlock()
	slices.SortFunc(list, func(a, b Session) int { return a.Created.Compare(b.Created) })
	return list
}
