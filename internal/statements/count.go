// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"maps"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// The first cancel and a retry can run at the same time. One may stop the statement, while the other only finds it gone.
// So the list remembers each kill, and counts it when the statement ends.

// kill is a note that the agent has stopped the statements of a connection.
type kill struct {
	statements int
	at         time.Time
	counted    bool // see NoteCounted
}

// stoppedEntry is a listed entry whose statements were cancelled. It waits for an order to count it.
type stoppedEntry struct {
	Entry
	at        session.Instant
	cancelled int
}

// finishedEntry has statements that have ended without a cancel, and so may have committed.
type finishedEntry struct {
	Entry
	at      session.Instant
	counted bool
}

// NoteKill notes that the server has accepted an order to end the statements of a connection. That is no evidence of
// their end, but they count as cancelled once somebody sees it. NoteKill does not wait for the disk.
func (l *List) NoteKill(key string, statements int) {
	l.endingMu.Lock()
	defer l.endingMu.Unlock()
	l.kills[key] = kill{statements: statements, at: time.Now(), counted: l.kills[key].counted}
}

// NoteCounted is NoteKill for statements that an order already counts as cancelled. The list of a new process needs
// that after an upgrade: it learns of the same end from the old process's file.
func (l *List) NoteCounted(key string, statements int) {
	l.endingMu.Lock()
	defer l.endingMu.Unlock()
	l.kills[key] = kill{statements: statements, at: time.Now(), counted: true}
}

func (l *List) isCounted(key string) bool {
	l.endingMu.Lock()
	defer l.endingMu.Unlock()
	return l.kills[key].counted
}

func (l *List) killed(key string) (statements int) {
	l.endingMu.Lock()
	defer l.endingMu.Unlock()
	return l.kills[key].statements
}

// keepStoppedLocked keeps an entry that has ended for countStopped, if it was cancelled.
func (l *List) keepStoppedLocked(e Entry) {
	if cancelled := l.killed(e.Key); cancelled > 0 && l.stopped[e.Key] == nil && !l.isCounted(e.Key) {
		l.stopped[e.Key] = &stoppedEntry{e, l.cfg.Clock.Boot(), cancelled}
	}
}

// countStopped returns how many selected statements were cancelled since an instant, after they had been listed. Each
// counts only once. It calls selects without a lock.
func (l *List) countStopped(since session.Instant, selects func(Entry) bool) (cancelled int) {
	l.mu.Lock()
	all := slices.Collect(maps.Values(l.stopped))
	l.mu.Unlock()

	selected := slices.DeleteFunc(all, func(s *stoppedEntry) bool {
		return s.at < since || l.isCounted(s.Key) || !selects(s.Entry)
	})

	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range selected {
		cancelled += s.cancelled
		s.cancelled = 0
	}
	return cancelled
}

// NoteFinished notes that the statements of a connection which the agent has ended were not cancelled, and may have
// committed. The list knows that by itself if they were listed.
func (l *List) NoteFinished(e Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.noteFinishedLocked(e)
}

func (l *List) noteFinishedLocked(e Entry) {
	if _, known := l.finished[e.Key]; !known {
		l.finished[e.Key] = &finishedEntry{Entry: e, at: l.cfg.Clock.Boot()}
		l.reportLocked(e, Ended)
	}
}

// CountFinished returns how many selected statements may have committed since an order began. Each counts only once. It
// calls which without a lock.
func (l *List) CountFinished(since session.Instant, which func(*session.Session, api.RunningStatement) bool) (count int) {
	l.mu.Lock()
	all := slices.Collect(maps.Values(l.finished))
	l.mu.Unlock()

	// The ends of an order can reach a member before its question does.
	since = since.Add(-session.CancelTimeout)
	selects := l.selector(which)
	selected := slices.DeleteFunc(all, func(f *finishedEntry) bool {
		return f.at < since || l.isCounted(f.Key) || !selects(f.Entry)
	})

	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range selected {
		if !f.counted {
			count += f.Count
		}
		f.counted = true
	}
	return count
}

// forgetEndsLocked forgets what is older than rememberEnd, unless its entry is still listed.
func (l *List) forgetEndsLocked(now time.Time) {
	maps.DeleteFunc(l.ended, func(_ string, at time.Time) bool { return now.Sub(at) > rememberEnd })
	maps.DeleteFunc(l.stopped, func(key string, _ *stoppedEntry) bool { return l.ended[key].IsZero() })
	maps.DeleteFunc(l.finished, func(_ string, f *finishedEntry) bool {
		return l.cfg.Clock.Boot().Sub(f.at) > rememberEnd
	})

	l.endingMu.Lock()
	defer l.endingMu.Unlock()
	maps.DeleteFunc(l.kills, func(key string, k kill) bool { return l.items[key] == nil && now.Sub(k.at) > rememberEnd })
}
