// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"cmp"
	"context"
	"reflect"
	"slices"

	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
)

// The rules read only the state of the session table. So it does not matter when, and by which message, this node learns
// of an order.
//
//  1. Nothing ends while the session, or an extension of it, is live.
//  2. A login ends if its session was killed, or if its person was killed after the session's sign-in. The kill of
//     another session counts only if it came after this one's end.
//  3. With Policy.WithSession, it also ends with its session. After a kill for maintenance, it ends at that session's
//     absolute deadline, or when the provider revokes the person's access.

// storedAtOnce limits the records that one step updates, so that no order waits for all of them.
const storedAtOnce = 100

// reviewLocked ends the logins that the rules end, and those for which byOrder returns an end. ByOrder may be nil. The
// function returns the owners that have changed. It needs Tracker.reviewing.
func (t *Tracker) reviewLocked(ctx context.Context, byOrder func(*login) *session.End) (map[*login]owner, error) {
	kills := map[*login]*session.End{}
	timeouts := map[*login]*session.End{}
	changed := map[*login]owner{}

	for _, l := range t.all() {
		if l.recorded == allRecorded && !l.owner.Recorded {
			o := l.owner
			o.Recorded = true
			changed[l] = o
		}
		if l.killed || l.isDone() {
			continue
		}

		s, known := t.Table.LastExtension(l.session)
		l.session = s
		isLive := known && s.Ended == nil

		o := t.ownerNow(l.owner, &s, isLive)
		if o.Revoked.holds() && o.Revoked.At.Equal(l.revocationRecorded) {
			o.Revoked.Recorded = true
		}
		if !reflect.DeepEqual(o, l.owner) {
			changed[l] = o
		}

		var end *session.End
		if !isLive && byOrder != nil {
			end = byOrder(l)
		}
		if !isLive && end == nil {
			end = t.endOf(l)
		}

		switch {
		case end == nil:
		case !end.Reason.Timeout():
			kills[l] = end
		case l.cause == nil:
			timeouts[l] = end
		}
	}

	return changed, cmp.Or(t.endLocked(ctx, kills, false), t.endLocked(ctx, timeouts, true))
}

// endOf returns why a login whose session is not live must end, or nil.
func (t *Tracker) endOf(l *login) *session.End {
	s := &l.session
	if s.Ended.IsKill() {
		return s.Ended
	}
	kills := t.Table.KillsOf(s)
	if kills.Later != nil {
		return kills.Later
	}

	end := s.Ended
	if end == nil || end.Reason == session.ReasonSuperseded { // the table lacks the session, or its successor
		if t.Clock.Boot() < s.Until {
			return nil
		}
		end = &session.End{Reason: session.ReasonAbsolute, At: s.Deadline}
	}
	if end.Reason.Timeout() && !t.Informed() { // another node may have extended the session while this one was off
		return nil
	}

	if kill := kills.Undated; kill != nil && kill.At.After(l.owner.Spared) {
		if kill.At.After(end.At) || kill.At.After(s.Deadline) { // a node that was off notices a timeout late
			return kill
		}
	}

	switch {
	case !t.endsWithSession(&l.owner):
		return nil
	case end.Reason != session.ReasonMaintenance:
		return end
	}
	return t.endAfterMaintenance(s)
}

// endAfterMaintenance returns why the spared processes of a session must end after all, or nil. Nobody asks the provider
// about that session any more, so the revocation of any other session of the person counts.
func (t *Tracker) endAfterMaintenance(s *session.Session) *session.End {
	if revoked, _ := t.Table.RevocationOf(s); revoked != nil && revoked.At.After(s.Ended.At) {
		return revoked
	}
	if t.Clock.Boot() < s.Until {
		return nil
	}
	return &session.End{Reason: session.ReasonAbsolute, At: s.Deadline}
}

// endsWithSession is false for the sessions that had ended before their service got that policy.
func (t *Tracker) endsWithSession(o *owner) bool {
	return o.WithSession && t.Policies()[servicename.Key(o.Service)].WithSession
}

// ownerNow returns an owner with the present state of its session.
func (t *Tracker) ownerNow(o owner, s *session.Session, isLive bool) owner {
	policy := t.Policies()[servicename.Key(o.Service)]
	o.SpareShared = policy.SpareShared
	o.setSession(s)

	if isLive {
		o.WithSession = policy.WithSession
		o.Revoked = revocation{} // an extension can arrive after a timeout here

		kills := t.Table.KillsOf(s)
		for _, kill := range []*session.End{kills.Undated, kills.Earlier} { // after a restart, Earlier can be undated
			if kill != nil && kill.At.After(o.Spared) {
				o.Spared = kill.At
			}
		}
	} else {
		o.Revoked = t.revocationNow(o.Revoked, s)
	}

	if names, _ := t.Table.Aliases(s.ID, 0); len(names) > 0 || isLive {
		o.Names = names
		return o
	}
	o.Names = slices.DeleteFunc(slices.Clone(o.Names), func(name string) bool { // the table has forgotten the session
		meant, _ := t.Table.Resolve(session.Match{Issuer: s.Identity.Issuer, Name: name})
		return len(meant) > 0 && !slices.ContainsFunc(meant, func(i session.Identity) bool { return samePerson(&i, &s.Identity) })
	})
	return o
}

// deadlineOf returns when the Keeper must end a login if this process hangs, or zero. An idle timeout does not count:
// only this process can know whether the person is busy at another node.
func (t *Tracker) deadlineOf(o *owner) session.Instant {
	if !t.endsWithSession(o) {
		return 0
	}
	return o.Until
}

func (t *Tracker) endLocked(ctx context.Context, causes map[*login]*session.End, gently bool) error {
	if len(causes) == 0 {
		return nil
	}

	var ids []uint64
	for l := range causes {
		ids = append(ids, l.id)
	}
	if err := t.end(ctx, ids, gently); err != nil {
		return err
	}

	for l, cause := range causes {
		l.cause = cause
		l.killed = !gently
		l.open.Store(nil)
	}
	return nil
}

// storeLocked updates the records whose owners are in changed, and those whose deadlines have changed.
func (t *Tracker) storeLocked(ctx context.Context, changed map[*login]owner) error {
	stored := 0
	for _, l := range t.all() {
		o, hasChanged := changed[l]
		if !hasChanged {
			o = l.owner
		}

		deadline := t.deadlineOf(&o)
		if deadline != 0 && deadline <= t.Clock.Boot() { // see endOf
			deadline = l.status.Deadline
		}
		isDue := hasChanged || deadline != l.status.Deadline
		if l.isEnding() {
			isDue = o.Recorded != l.owner.Recorded
		}
		if !isDue {
			continue
		}

		if stored == storedAtOnce {
			t.Wake()
			break
		}
		if err := t.updateLocked(ctx, l, o, deadline); err != nil {
			return err
		}
		stored++
	}
	return nil
}

func (t *Tracker) updateLocked(ctx context.Context, l *login, o owner, deadline session.Instant) error {
	data, err := o.encode()
	if err != nil { // the old names must do
		t.retryLog.Warn(t.Log, "record of an SSH login not updated", "session", o.Session.ID, "error", err)
		data = l.status.Owner
	}
	if err := t.update(ctx, reaper.Record{Login: l.id, Owner: data, Deadline: deadline}); err != nil {
		return err
	}

	l.owner = o
	l.status.Owner = data
	l.status.Deadline = deadline
	if l.open.Load() != nil {
		l.open.Store(&o.Session.ID)
	}
	return nil
}

func (l *login) isDone() bool { return l.status.Outcome != nil && l.status.Outcome.Done != 0 }
