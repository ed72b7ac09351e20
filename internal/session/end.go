// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"iter"
	"slices"
	"strings"
	"time"
)

// End ends one session, as EndAll does. It returns ErrNotFound, or an *EndedError if the session had ended already.
// A kill or a logout then still counts for its extensions, and other nodes get the end again.
func (t *Table) End(id ID, end End) (Ending, error) {
	if end.At.IsZero() {
		end.At = t.cfg.Clock.Wall()
	}
	endings, err := t.EndAll([]ID{id}, end)
	if len(endings) == 1 {
		return endings[0], err
	}
	if end.coversExtensions() {
		t.endAgain(id, &end)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.byID[id]; e != nil && e.ended != nil {
		return Ending{}, &EndedError{ID: id, End: *e.ended}
	}
	return Ending{}, ErrNotFound
}

// EndAll ends those of the sessions that live, and returns them. First it calls Observer.Ended for all of them and reports
// them to other nodes; then it writes them to the disk. If it returns an error, they have ended, but may come back
// after a restart.
func (t *Table) EndAll(ids []ID, end End) ([]Ending, error) {
	endings := t.EndNow(ids, end)
	return endings, t.Settle(endings)
}

// EndNow ends those of the sessions that live, and returns them. The caller must pass them to Settle.
func (t *Table) EndNow(ids []ID, end End) []Ending {
	return t.endByID(nil, ids, end)
}

// endByID appends the result of EndNow to a list.
func (t *Table) endByID(endings []Ending, ids []ID, end End) []Ending {
	return t.endEach(endings, end, len(ids), func(i int) *entry { return t.byID[ids[i]] })
}

// EndInUse ends the sessions with live connections that match sel, which must have no Where. It looks at no other
// sessions, so it is fast in a large table. The caller must pass the result to Settle.
func (t *Table) EndInUse(sel Selector, end End) []Ending {
	if sel.IsZero() {
		return nil
	}
	prefix, resolved := strings.ToLower(sel.ID), t.resolveSelector(sel)
	return t.endInUse(end, sel.target(), func(e *entry) bool {
		return resolved.matches(e) && (prefix == "" || strings.HasPrefix(e.id.String(), prefix))
	})
}

// endInUse ends the sessions with live connections for which match returns true. They all belong to a target.
func (t *Table) endInUse(end End, to target, match func(*entry) bool) []Ending {
	among := func() iter.Seq[*entry] {
		if to.namesPeople() {
			return t.candidatesLocked(to)
		}
		return slices.Values(t.due.inUse)
	}
	return t.endMatching(end, among, func(e *entry) bool { return len(e.conns) > 0 && match(e) })
}

// endMatching ends those of some sessions for which match returns true. It calls both functions with the lock held.
func (t *Table) endMatching(end End, among func() iter.Seq[*entry], match func(*entry) bool) []Ending {
	t.mu.Lock()
	var list []*entry
	for e := range among() {
		if e.ended == nil && match(e) {
			list = append(list, e)
		}
	}
	t.mu.Unlock()
	return t.endEach(nil, end, len(list), func(i int) *entry { return list[i] })
}

// endEach ends those of n entries that live, with their extensions if the end covers those. It calls at with the lock
// held. It appends to endings.
func (t *Table) endEach(endings []Ending, end End, n int, at func(i int) *entry) []Ending {
	if end.At.IsZero() {
		end.At = t.cfg.Clock.Wall()
	}

	latest := func(i int) *entry {
		e := at(i)
		if e != nil && end.coversExtensions() {
			return t.latestLocked(e)
		}
		return e
	}

	room := len(endings) + n // growing step by step would copy each large element often
	t.endInGroups(&end, n, latest, func(group []Ending) {
		endings = append(slices.Grow(endings, room-len(endings)), group...)
	})
	return endings
}

// endsAtOnce is how many sessions without connections end under one lock.
const endsAtOnce = 64

// endInGroups ends those of n entries that live. It calls at with the lock held. For each group it calls Observer.Ended and then
// use, which must not keep the list. A session with connections closes its group, so its gate shuts at once.
func (t *Table) endInGroups(end *End, n int, at func(i int) *entry, use func([]Ending)) {
	group := make([]Ending, 0, min(n, endsAtOnce))
	inSeries := false

	for i := 0; i < n; {
		group = group[:0]

		t.mu.Lock()
		now := t.cfg.Clock.Boot()
		for last := min(n, i+endsAtOnce); i < last; {
			e := at(i)
			i++
			if e == nil || e.ended != nil || t.byID[e.id] != e {
				continue
			}

			t.markIfIdleLocked(e, now)
			group = append(group, t.endAtLocked(e, end, now))
			e.unsaved = true
			if len(e.conns) > 0 {
				break
			}
		}
		t.mu.Unlock()

		for _, ending := range group {
			if len(ending.Conns) > 0 && n > 1 && !inSeries { // sessions without connections must delay no end
				inSeries = true
				defer t.cfg.Observer.BeginSeries()()
			}
			t.ended(ending)
		}
		if len(group) > 0 {
			use(group)
		}
	}
}

// Settle reports sessions that EndNow or EndInUse has ended to other nodes, and returns when the ends are on the
// disk.
func (t *Table) Settle(endings []Ending) error {
	return t.settleIDs(appendIDs(nil, endings))
}

func appendIDs(ids []ID, endings []Ending) []ID {
	ids = slices.Grow(ids, len(endings))
	for i := range endings {
		ids = append(ids, endings[i].Session.ID)
	}
	return ids
}

func (t *Table) settleIDs(ids []ID) error {
	for _, id := range ids {
		t.changed(id) // before the disk: the end is right even if this node forgets it
	}
	return t.saveEnds(ids)
}

// MergeEnd is Merge for an end that another node has given to many sessions. It returns how many of them the table has.
func (t *Table) MergeEnd(ids []ID, end End) (known int, err error) {
	var inUse, unused []*entry
	t.eachOf(ids, func(e *entry) {
		if e.ended == nil && len(e.conns) > 0 {
			inUse = append(inUse, e)
		} else if e.ended == nil {
			unused = append(unused, e)
		}
	})
	live := append(inUse, unused...)
	t.endInGroups(&end, len(live), func(i int) *entry { return live[i] }, func([]Ending) {})
	var endedOtherwise []Record
	t.eachOf(ids, func(e *entry) {
		if !e.summed {
			return
		}
		known++
		if e.ended == nil || compareEnds(e.ended, &end) != 0 {
			r := t.recordLocked(e)
			r.Revoked = &end
			endedOtherwise = append(endedOtherwise, r)
		}
	})
	_, err = t.Merge(endedOtherwise)
	return known, errors.Join(err, t.saveEnds(ids))
}

// RetryWindow is how long an identical request for a timed lock or grant counts as a retry. After that, it's a renewal.
const RetryWindow = time.Minute

// Repeats reports whether e, which begins a lock or a grant, is a retry of an earlier one with the same target and
// length. A length of zero means unlimited.
func (e End) Repeats(earlier End, length time.Duration) bool {
	isRecent := length == 0 || e.At.Sub(earlier.At).Abs() < RetryWindow
	return isRecent && e.By == earlier.By && e.Message == earlier.Message
}
