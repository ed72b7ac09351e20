// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
)

// List selects and orders sessions for people. The zero List has all live sessions, the newest first.
type List struct {
	Ended   bool   // also sessions that ended recently
	InUse   bool   // only those with connections
	Subject string // only those of a user: see Table.Resolve
	Text    string // only those with this text in lower case in their user, groups, services or addresses
	Soonest bool   // those that end soonest first
	Limit   int    // at most so many; 0: all
	// Also has sessions that count as having Text, for their connections on other nodes. It may be nil.
	Also *map[ID]bool
}

// place is the place of a session in a List: those with lower ranks are first.
type place struct {
	rank int64
	id   ID
}

func (p place) compare(other place) int {
	return cmp.Or(cmp.Compare(p.rank, other.rank), bytes.Compare(p.id[:], other.id[:]))
}

// List returns the first sessions of a list, and the number of all that it selects. It copies only the sessions that it returns, because
// dashboards ask every few seconds.
func (t *Table) List(l List) (first []Entry, total int) {
	var activity map[*entry]Instant
	if l.Soonest {
		activity = t.readActivity()
	}

	var places []place
	users := t.resolveSelector(Selector{Subject: l.Subject})
	for leaf := 0; leaf < len(t.leaves); leaf += leavesAtOnce {
		places, total = t.placesOf(l, &users, activity, leaf, places, total)
	}
	slices.SortFunc(places, place.compare)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range places {
		if e := t.byID[p.id]; e != nil && (e.ended == nil || l.Ended) { // it can have ended since
			first = append(first, Entry{t.sessionLocked(e), e.connections()})
		}
	}
	return first, total
}

// placesOf adds the places of the selected sessions of some leaves. With a limit, it keeps places sorted and drops the last ones.
func (t *Table) placesOf(l List, users *resolvedSelector, activity map[*entry]Instant, leaf int, places []place,
	total int) ([]place, int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.leaves[leaf : leaf+leavesAtOnce] {
		for ; e != nil; e = e.next {
			if !users.matches(e) || !l.selects(e) {
				continue
			}
			total++
			p := l.placeOf(e, t, activity[e])
			if l.Limit == 0 {
				places = append(places, p)
			} else if at, _ := slices.BinarySearchFunc(places, p, place.compare); at < l.Limit {
				places = slices.Insert(places[:min(len(places), l.Limit-1)], at, p)
			}
		}
	}
	return places, total
}

// placeOf takes the last activity of the entry's connections, or zero.
func (l List) placeOf(e *entry, t *Table, active Instant) place {
	switch {
	case !l.Soonest:
		return place{-e.created, e.id}
	case e.ended != nil:
		return place{0, e.id}
	case active != 0 && active > e.lastActive:
		return place{int64(min(e.until, active.Add(e.idle+t.grace))), e.id}
	}
	return place{int64(e.endsAt(t.grace)), e.id}
}

func (l List) selects(e *entry) bool {
	var user Identity
	if e.identity != nil { // not a tombstone
		user = e.identity.Identity
	}
	if e.ended != nil && !l.Ended || l.InUse && len(e.conns) == 0 {
		return false
	}
	if e.isSpentDrill() {
		return false
	}
	if l.Also != nil && (*l.Also)[e.id] {
		return true
	}
	has := func(shown string) bool { return strings.Contains(strings.ToLower(shown), l.Text) }
	if l.Text == "" || user.Contains(l.Text) || has(e.id.String()) || slices.ContainsFunc(e.Applications, has) {
		return true
	}
	for c := range e.conns {
		if has(c.Service) || has(c.Source.Addr().Unmap().String()) {
			return true
		}
	}
	return false
}

// Contains reports whether a text in lower case is part of one of the user's names or groups.
func (i *Identity) Contains(text string) bool {
	has := func(shown string) bool { return strings.Contains(strings.ToLower(shown), text) }
	return has(i.Subject) || has(i.Name) || has(i.Email) || has(i.UserName) || has(i.UPN) || slices.ContainsFunc(i.Groups, has)
}

// ByService returns the number of connections of live sessions to each service.
func (t *Table) ByService() map[string]int {
	t.mu.Lock()
	defer t.mu.Unlock()
	counts := map[string]int{}
	for _, e := range t.due.inUse {
		if e.ended != nil {
			continue
		}
		for c := range e.conns {
			counts[c.Service]++
		}
	}
	return counts
}
