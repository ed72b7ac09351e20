// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"cmp"
	"context"
	"time"

	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/internal/session"
)

// lockDelay is how long the record of a revocation waits. In a deactivation, a lock follows that ends the processes.
const lockDelay = 2 * time.Second

// recorded says what the audit trail has of a login's end.
type recorded int

const (
	nothingRecorded recorded = iota
	survivorsRecorded
	allRecorded
)

// recordLocked reports the ends that are complete or stuck, and the logins that go on after a revocation. It returns
// whether other ends are under way. The next review notes in the owners what was reported, for later proxy processes.
func (t *Tracker) recordLocked(ctx context.Context) (isPending bool, err error) {
	var due []*login
	stuck := 0
	for _, l := range t.all() {
		progress := t.progressOf(l)
		if progress == survivorsRecorded {
			stuck += l.status.Outcome.Left
		}
		isPending = isPending || (l.isEnding() && progress == nothingRecorded)

		if (progress > l.recorded && !l.owner.Recorded) || t.hasNewRevocation(l) {
			due = append(due, l)
		}
	}
	t.survivors.Store(int64(stuck))

	if len(due) == 0 {
		return isPending, nil
	}
	if err := t.refreshLocked(ctx, true); err != nil {
		return true, err
	}

	for _, l := range due {
		if t.hasNewRevocation(l) {
			t.recordRevocation(l)
		} else if t.progressOf(l) > l.recorded {
			t.recordEnd(l)
		}
	}
	return isPending, nil
}

// progressOf returns what the audit trail should have of a login's end by now.
func (t *Tracker) progressOf(l *login) recorded {
	isStuck := l.status.Ended != 0 && t.Clock.Boot().Sub(l.status.Ended) > reaper.Patience
	switch {
	case l.isDone():
		return allRecorded
	case isStuck && l.status.Outcome != nil:
		return survivorsRecorded
	}
	return nothingRecorded
}

func (t *Tracker) recordEnd(l *login) {
	l.recorded = t.progressOf(l)

	r := newReport(t.Clock)
	r.addOutcome(&l.owner, &l.status, true)
	r.addSurvivors(&l.owner, &l.status)
	if audited := r.audited(); r.Total()+r.Spared > 0 || r.Error+r.UnseenOn != "" {
		end := cmp.Or(l.cause, l.session.Ended, &session.End{Reason: session.ReasonAbsolute}) // by the Keeper
		t.Ended(&l.session, l.owner.Service, *end, audited)
	}
}

func (t *Tracker) hasNewRevocation(l *login) bool {
	revoked := &l.owner.Revoked
	isNew := !revoked.Recorded && revoked.At.After(l.revocationRecorded)
	return revoked.holds() && isNew && !l.isEnding() && t.Clock.Wall().Sub(revoked.At) >= lockDelay
}

func (t *Tracker) recordRevocation(l *login) {
	l.revocationRecorded = l.owner.Revoked.At

	r := newReport(t.Clock)
	r.addGoingOn(&l.owner, &l.status)
	if r.GoOn > 0 {
		t.Ended(&l.session, l.owner.Service, l.owner.Revoked.End, r.audited())
	}
}
