// SPDX-License-Identifier: Apache-2.0

package session

import "time"

// ofPerson reports whether a person has signed in at a provider for a session.
func (e *entry) ofPerson() bool {
	return e.identity != nil && (e.Method == MethodBrowser || e.Method == MethodDevice)
}

// countLocked adds a session to the counts of live sessions, or with n = -1 removes it.
func (t *Table) countLocked(e *entry, n int32) {
	t.live += int(n)
	t.sids.add(e, n)
	if e.identity != nil {
		e.identity.person.live += n
	}
	if e.ofPerson() {
		e.identity.person.signedIn += n
	}
	if n < 0 {
		delete(t.created, e)
		delete(t.overdue, e.id)
		delete(t.steppedOver, e.id)
	} else if e.Creator != nil {
		t.created[e] = true
	}
}

// IsSignedIn reports whether a person has a live session from a sign-in at an issuer, at any node.
func (t *Table) IsSignedIn(issuer, subject string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.personLocked(issuer, subject)
	return p != nil && p.signedIn > 0
}

// SessionsOf returns those sessions.
func (t *Table) SessionsOf(issuer, subject string) (list []Session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for e := range t.candidatesLocked(target{issuer: issuer, subject: subject}) {
		if e.ended == nil && e.ofPerson() {
			list = append(list, t.sessionLocked(e))
		}
	}
	return list
}

// Unconfirmed returns how long ago the provider last confirmed a session. Known is false if it never has, or if the
// clock of the session's origin is not known.
func (t *Table) Unconfirmed(s *Session) (age time.Duration, known bool) {
	if s.Validated == 0 {
		return 0, false
	}
	at, known := t.ConfirmedAt(s)
	return max(0, t.cfg.Clock.Boot().Sub(at)), known
}

// ConfirmedAt converts Session.Validated to this host's clock.
func (t *Table) ConfirmedAt(s *Session) (at Instant, known bool) {
	return t.localTime(s.Origin, s.Born, s.Validated)
}

// CountUnconfirmed counts, by issuer, the live sessions of people that the provider has never confirmed, and those that
// it has not confirmed within the time that limits has for the issuer.
func (t *Table) CountUnconfirmed(limits map[string]time.Duration) (never, overdue map[string]int) {
	never, overdue = map[string]int{}, map[string]int{}
	now := t.cfg.Clock.Boot()
	t.eachLive(func(e *entry) {
		if !e.ofPerson() {
			return
		}
		issuer := e.identity.Issuer
		if e.validated == 0 {
			never[issuer]++
		} else if at, known := t.localOf(e, e.validated); known && now.Sub(at) > limits[issuer] {
			overdue[issuer]++
		}
	})
	return never, overdue
}

// CountOf returns the number of a user's live sessions, and of the records that the table keeps for the user: those,
// the ended ones, marks and notes of names.
func (t *Table) CountOf(issuer, subject string) (live, kept int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.personLocked(issuer, subject); p != nil {
		return int(p.live), int(p.references)
	}
	return 0, 0
}
