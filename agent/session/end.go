// SPDX-License-Identifier: Apache-2.0

package session

import (
	"fmt"
	"iter"
	"slices"
	"strings"
)

// End ends one session, as EndAll does. It returns ErrNotFound, or an *EndedError if the session had ended already.
func (t *Table) End(id ID, end End) (Ending, error) {
	endings, err := t.EndAll([]ID{id}, end)
	if len(endings) == 1 {
		return endings[0], err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.byID[id]; e != nil && e.ended != nil {
		return Ending{}, &EndedError{ID: id, End: *e.ended}
	}
	return Ending{}, ErrNotFound
}

// EndAll ends those of the sessions that live, and returns them. First it calls OnEnd for all of them and reports
// them to other nodes; then it writes them to the disk. If it returns an error, they have ended, but may come back
// after a restart.
func (t *Table) EndAll(ids []ID, end End) ([]Ending, error) {
	endings := t.EndNow(ids, end)
	return endings, t.Settle(endings)
}

// EndNow ends those of the sessions that live, and returns them. The caller must pass them to Settle.
func (t *Table) EndNow(ids []ID, end End) []Ending {
	return t.endEach(end, len(ids), func(i int) *entry { return t.byID[ids[i]] })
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
	return t.endEach(end, len(list), func(i int) *entry { return list[i] })
}

// endEach ends those of n entries that live. It calls entry with the lock held, and OnEnd for each session before it
// ends the next.
func (t *Table) endEach(end End, n int, entry func(i int) *entry) []Ending {
	if end.At.IsZero() {
		end.At = t.cfg.Clock.Wall()
	}
	var endings []Ending
	for i := range n {
		t.mu.Lock()
		e := entry(i)
		if e != nil && end.coversExtensions() {
			e = t.latestLocked(e)
		}
		if e == nil || e.ended != nil {
			t.mu.Unlock()
			continue
		}
		ending := t.endLocked(e, end)
		e.unsaved = true
		t.mu.Unlock()
		t.ended(ending)
		if endings == nil {
			endings = make([]Ending, 0, n-i) // a list that grows would copy each large element several times
		}
		endings = append(endings, ending)
	}
	return endings
}

// Settle reports sessions that EndNow or EndInUse has ended to other nodes, and returns when the ends are on the
// disk.
func (t *Table) Settle(endings []Ending) error {
	for _, e := range endings {
		t.changed(e.Session.ID) // before the disk: the end is right even if this node forgets it
	}
	return t.saveAll(endings)
}

func (t *Table) saveAll(endings []Ending) error {
	list := make([]Session, len(endings))
	for i, e := range endings {
		list[i] = e.Session
	}
	if err := t.saveNow(list); err != nil {
		return fmt.Errorf("end %d sessions: %w", len(list), err)
	}
	return nil
}
