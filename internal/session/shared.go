// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"fmt"
	"time"
)

// MergeResult is the result of merging records from another node.
type MergeResult struct {
	News    []Record // new or changed records
	Ended   []Ending // sessions that have ended on this node
	Refused int      // invalid records, and sessions that are too old, too long or too many
	Unknown []ID     // records that were not merged, because this node does not know their clock yet
}

// Merge adds records of other nodes to the table. Observer.Ended is called for the sessions that end, before anything is
// written. Without an error, everything is on the disk when Merge returns.
func (t *Table) Merge(records []Record) (MergeResult, error) {
	var m MergeResult
	// Sessions are large, so growing these lists would cost more than the merge.
	dirty := make([]Session, 0, 2*len(records)) // an end is listed twice
	m.News, m.Ended = make([]Record, 0, len(records)), make([]Ending, 0, len(records))
	for _, followed := range []bool{true, false} { // successors first, so that they take over the connections
		for _, r := range records {
			if followed == r.Supersedes.IsZero() {
				continue
			}
			t.mu.Lock()
			changed, after := t.mergeLocked(r, &m)
			e := t.byID[r.ID]
			if changed {
				m.News = append(m.News, t.recordLocked(e))
				e.unsaved = true
			}
			if e != nil && e.unsaved { // perhaps since an earlier call that failed
				dirty = append(dirty, t.sessionLocked(e))
			}
			t.mu.Unlock()
			for i := range after.ended {
				after.ended[i].FromPeer = true
			}
			m.Ended = append(m.Ended, after.ended...)
			dirty = append(dirty, after.finish(t)...)
		}
	}
	further := t.applyBacklog()
	m.Ended = append(m.Ended, further...)
	if err := errors.Join(t.Settle(further), t.saveNow(dirty)); err != nil {
		return m, fmt.Errorf("take over sessions: %w", err)
	}
	return m, nil
}

// saveNow writes sessions to the disk. Entries that could not be written stay marked, and the next call that includes
// them tries again.
func (t *Table) saveNow(list []Session) error {
	if err := t.save(list...); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range list {
		// Only if it has not changed meanwhile.
		if e := t.byID[list[i].ID]; e != nil && e.unsaved && e.ended == list[i].Ended && e.published == list[i].Published && e.ends == list[i].Ends {
			e.unsaved = false
		}
	}
	return nil
}

// mergeLocked merges one record, and reports whether the table knows more than before.
func (t *Table) mergeLocked(r Record, m *MergeResult) (changed bool, after deferredWork) {
	e := t.byID[r.ID]
	if e == nil {
		return t.mergeNewLocked(r, m)
	}
	if t.awaitsSuccessorLocked(e, r.Revoked) {
		r.Revoked = nil
	}
	before := t.recordLocked(e)
	merged := Merge(before, r)
	t.compareEndsLocked(e, &merged.Identity, before.Revoked, r.Revoked)
	if before.Tombstone() != merged.Tombstone() { // a session whose end this node knew before
		t.removeLocked(e)
		return t.mergeNewLocked(merged, m)
	}
	used := e.adoptApplications(&merged)
	t.followed.session(e.id)
	if before.hash() == merged.hash() && before.userNames() == merged.userNames() {
		return used, after
	}
	t.changeLocked(e, func() {
		e.published = merged.Active
		if t.describeLocked(e, &merged) && e.ended == nil && merged.Revoked == nil {
			s := t.sessionLocked(e)
			after.identity = &s
		}
		if merged.Deadline < e.ends {
			t.shortenLocked(e, merged.Deadline)
		}
	})
	if e.ended != nil {
		if merged.Revoked != nil {
			t.changeLocked(e, func() { e.ended = merged.Revoked }) // another reason: the session stays ended
			t.noteEndLocked(e, false)
		}
		return true, after
	}
	if merged.Revoked != nil {
		after.ended = append(after.ended, t.endLocked(e, *merged.Revoked))
		return true, after
	}
	if after.identity != nil {
		if w, locked := t.lockForLocked(&merged.Identity); locked { // a new name or group
			after.ended, after.identity = append(after.ended, t.endLocked(e, w.End)), nil
			return true, after
		}
	}
	if at, ok := t.localOf(e, e.published); ok && e.published != 0 {
		e.touchRemote(min(at, t.cfg.Clock.Boot()))
	}
	t.rescheduleLocked(e, t.nextCheckLocked(e, t.cfg.Clock.Boot()))
	after.moved = &movedSession{e.id, e.number} // also without connections: the kernel keeps the session's entry
	return true, after
}

// mergeNewLocked adds a session that the table does not know.
func (t *Table) mergeNewLocked(r Record, m *MergeResult) (added bool, after deferredWork) {
	now := t.cfg.Clock.Boot()
	until, known := t.localTime(r.Origin, r.Born, r.Deadline)
	switch {
	case r.ID.IsZero() || r.Deadline <= 0 || r.Tombstone() && r.Revoked == nil || !r.Tombstone() && (r.Identity.Subject == "" || r.Born == 0):
		m.Refused++ // invalid
		return false, after
	case !known && r.Revoked == nil:
		m.Unknown = append(m.Unknown, r.ID)
		return false, after
	case !known:
		until = now.Add(MaxLifetime) // kept until no message can bring the session back
	case until <= now || until > now.Add(MaxLifetime+t.cfg.Retention) || r.Revoked == nil && t.live >= t.cfg.MaxSessions && !t.livesLocked(r.Supersedes):
		m.Refused++
		return false, after
	}
	s := t.sessionOf(r, until, now)
	if old := t.byID[s.Supersedes]; old != nil {
		t.endExtensionsLocked(old, &s.Identity, old.ended)
	}
	if s.Ended == nil {
		t.endBeforeItBeganLocked(&s)
	}
	rival := t.byKey.get(s.Key)
	replayed := t.byCredential[s.Credential]
	e := t.insertLocked(s)
	t.linkLocked(e)
	after.ended = append(t.settleLocked(e, rival, &after), t.endReplayedLocked(e, replayed)...)
	return true, after
}

func (t *Table) livesLocked(id ID) bool {
	e := t.byID[id]
	return e != nil && e.ended == nil
}

// endBeforeItBeganLocked ends a session that a known cutoff or a newer session has ended already.
func (t *Table) endBeforeItBeganLocked(s *Session) {
	if next := t.successorLocked(s); next != nil {
		end := next.supersedingEnd()
		s.Ended = &end
	} else if w, below := t.cutoffForLocked(s); below {
		end := w.sessionEnd()
		s.Ended = &end
		t.pinLocked(w, &s.Identity)
	}
}

// sessionOf converts the record of another node to the clocks of this host.
func (t *Table) sessionOf(r Record, until, now Instant) Session {
	s := Session{
		ID: r.ID, Identity: r.Identity, Key: r.Key, Facts: r.Facts, Created: r.Created, IdleTimeout: r.IdleTimeout, Validated: r.Validated, Origin: r.Origin, Born: r.Born, Ends: r.Deadline, Published: r.Active,
		Deadline: t.cfg.Clock.Wall().Add(until.Sub(now)), Until: until, LastActive: now, Ended: r.Revoked,
	}
	if at, ok := t.localTime(r.Origin, r.Born, max(r.Active, r.Born)); ok {
		s.LastActive = min(at, now)
	}
	return s
}

// Records returns the records of sessions. It leaves out unknown sessions.
func (t *Table) Records(ids []ID) []Record {
	t.mu.Lock()
	defer t.mu.Unlock()
	list := make([]Record, 0, len(ids))
	for _, id := range ids {
		if e := t.byID[id]; e != nil && e.summed {
			list = append(list, t.recordLocked(e))
		}
	}
	return list
}

// RecordOf returns the record of the session with a client key, live or ended.
func (t *Table) RecordOf(k Key) (Record, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.byKey.get(k)
	if e == nil {
		return Record{}, false
	}
	return t.recordLocked(e), true
}

// Digest returns a copy of the digest of all records: half a megabyte.
func (t *Table) Digest() Digest {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.digest
}

// Fold returns the buckets of the digest.
func (t *Table) Fold() [256]uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.digest.Fold()
}

// Summaries returns a summary of each session below the given leaves of the digest.
func (t *Table) Summaries(leaves map[uint16]bool) []Summary {
	t.mu.Lock()
	defer t.mu.Unlock()
	var list []Summary
	for leaf, wanted := range leaves {
		for e := t.leaves[leaf]; wanted && e != nil; e = e.next {
			if e.summed {
				r := t.recordLocked(e)
				list = append(list, Summary{e.id, r.hash()})
			}
		}
	}
	return list
}

// recordLocked returns the entry as other nodes know it.
func (t *Table) recordLocked(e *entry) Record {
	r := Record{ID: e.id, Key: e.key, Facts: *e.Facts, Created: time.Unix(0, e.created), IdleTimeout: e.idle,
		Origin: e.origin(), Born: e.born, Deadline: e.ends, Active: e.published, Validated: e.validated}
	if e.identity != nil {
		r.Identity = e.identity.Identity
	}
	if e.ended != nil && e.ended.Reason != ReasonAbsolute { // every node computes this end itself
		r.Revoked = e.ended
	}
	return r
}

// changeLocked calls change, which changes the record of an entry, and updates the digest.
func (t *Table) changeLocked(e *entry, change func()) {
	t.followed.session(e.id)
	summed := e.summed
	if summed {
		t.toggleLocked(e)
	}
	change()
	if summed {
		t.toggleLocked(e)
	}
}

// toggleLocked adds an entry to the digest, or removes it. Its record must not change in between.
func (t *Table) toggleLocked(e *entry) {
	r := t.recordLocked(e)
	t.digest.toggle(e.id, r.hash())
	e.summed = !e.summed
}

// changed reports a session to Peers.Changed.
func (t *Table) changed(id ID) {
	if t.cfg.Peers == nil {
		return
	}
	t.mu.Lock()
	e := t.byID[id]
	if e == nil {
		t.mu.Unlock()
		return
	}
	r := t.recordLocked(e)
	t.mu.Unlock()
	t.cfg.Peers.Changed(r)
}

// SetIdleGrace sets how long a session lives beyond its idle timeout, while new connections are refused. A cluster
// needs it, because reports of activity on other nodes take time. The default is zero.
func (t *Table) SetIdleGrace(grace time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.grace = grace
}

// Origin returns the clock of this host.
func (t *Table) Origin() Origin { return t.self }

// Local converts a reading of another clock to this host's. Known is false if the clocks were never compared.
func (t *Table) Local(o Origin, at OriginTime) (here Instant, known bool) {
	return t.cfg.Timebase.Local(o, at)
}

// thisHost is the Timebase of a node without a cluster.
type thisHost struct{}

func (thisHost) Self() Origin { return Origin{} }
func (thisHost) Local(o Origin, at OriginTime) (Instant, bool) {
	return Instant(at), o == Origin{}
}
func (thisHost) Remote(o Origin, at Instant) (OriginTime, bool) {
	return OriginTime(at), o == Origin{}
}
