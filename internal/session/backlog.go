// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// backlog is the work that the table has found while it held its lock. Run does it, and so does each caller that
// depends on it. Guarded by Table.mu.
type backlog struct {
	cutoffs  []*storedCutoff // that may end further sessions
	renamed  []*person       // whose aliases may have changed
	unmarked []*person       // see markLaterLocked
}

// applySoonLocked makes the table end the sessions of a person that a stored cutoff ends.
func (t *Table) applySoonLocked(w *storedCutoff) {
	if p := t.personLocked(w.to.issuer, w.to.subject); p != nil && p.live > 0 {
		t.backlog.cutoffs = append(t.backlog.cutoffs, w)
		t.wakeForBacklog()
	}
}

func (t *Table) renamedLocked(p *person) {
	if p.live > 0 {
		t.backlog.renamed = append(t.backlog.renamed, p)
		t.wakeForBacklog()
	}
}

func (t *Table) wakeForBacklog() { wait.Wake(t.backlogged) }

// workOffBacklog returns when ctx is done.
func (t *Table) workOffBacklog(ctx context.Context) {
	var marksDue <-chan time.Time
	for {
		people, pause := 0, markDelay
		select {
		case <-ctx.Done():
			return
		case <-t.backlogged:
		case <-marksDue:
			people, pause, marksDue = marksAtOnce, markPause, nil
		}
		if more := t.catchUpMarks(people); more && marksDue == nil {
			marksDue = time.After(pause)
		}
		endings := t.applyBacklog()
		t.reportAliases()
		_ = t.Settle(endings) // the ends stay marked as unsaved, and the next merge tries again
	}
}

// applyBacklog applies the waiting cutoffs. The caller must pass the result to Settle.
//
// It takes a cutoff and ends its sessions under one lock. So an empty backlog means that they have ended, whichever
// goroutine has taken it.
func (t *Table) applyBacklog() (endings []Ending) {
	defer t.cfg.Observer.BeginSeries()()
	for {
		t.mu.Lock()
		if len(t.backlog.cutoffs) == 0 {
			t.backlog.cutoffs = nil
			t.mu.Unlock()
			return endings
		}
		w, done := t.backlog.cutoffs[0], len(endings)
		t.backlog.cutoffs = t.backlog.cutoffs[1:]
		for e := range t.candidatesLocked(w.to) {
			if e.ended == nil && t.endsLocked(w, e) {
				endings, e.unsaved = append(endings, t.endLocked(e, w.sessionEnd())), true
			}
		}
		t.mu.Unlock()
		for _, e := range endings[done:] {
			t.ended(e)
		}
	}
}

func (t *Table) reportAliases() {
	var list []movedSession
	t.mu.Lock()
	for e := range entriesOf(slices.Compact(t.backlog.renamed)...) {
		if e.ended == nil {
			list = append(list, movedSession{e.id, e.number})
		}
	}
	t.backlog.renamed = nil
	t.mu.Unlock()
	for _, s := range list {
		t.cfg.Observer.AliasesChanged(s.id, s.number)
	}
}
