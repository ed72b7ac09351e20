// SPDX-License-Identifier: Apache-2.0

package session

import (
	"iter"
	"runtime"
	"time"
)

// A mark costs more than the end that it notes. So a large order leaves its marks for later. The table makes them bit by
// bit, and those of one person as soon as it needs them. A restart makes them from the ended sessions.
const (
	markDelay   = 5 * time.Second // for the order to finish
	marksAtOnce = 2000            // people
	markPause   = time.Second
)

// markLaterLocked reports whether it has put off the mark of an ended session.
func (t *Table) markLaterLocked(e *entry) bool {
	p := e.identity.person
	if p.newest > e.ended.At.UnixNano() { // the mark may end that session
		return false
	}
	if len(t.backlog.unmarked) == 0 {
		t.wakeForBacklog()
	}
	if !p.unmarked {
		p.unmarked, t.backlog.unmarked = true, append(t.backlog.unmarked, p)
	}
	return true
}

// catchUpMarksLocked makes the marks that were put off for a person, who may be nil.
func (t *Table) catchUpMarksLocked(p *person) {
	if p == nil || !p.unmarked {
		return
	}
	p.unmarked = false
	for e := range entriesOf(p) {
		if e.ended != nil {
			t.markLocked(e, e.ended)
		}
	}
}

// catchUpMarks makes the marks of up to n people, and reports whether more are left.
func (t *Table) catchUpMarks(n int) (more bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for b := &t.backlog; n > 0 && len(b.unmarked) > 0; n-- {
		t.catchUpMarksLocked(b.unmarked[0])
		b.unmarked[0], b.unmarked = nil, b.unmarked[1:]
		t.mu.Unlock()
		runtime.Gosched() // kills must not wait
		t.mu.Lock()
	}
	return len(t.backlog.unmarked) > 0
}

// cutoffsOfLocked yields the cutoffs that apply to a session, with all marks.
func (t *Table) cutoffsOfLocked(user *Identity, sid string) iter.Seq[*storedCutoff] {
	t.catchUpMarksLocked(t.personLocked(user.Issuer, user.Subject))
	return t.cutoffs.of(user, sid)
}
