// SPDX-License-Identifier: Apache-2.0

package session

import (
	"slices"
	"time"
)

// A provider's cookie outlives a session. So after the end of a person's session, the provider must authenticate the
// person again. Two kinds of cutoffs say since when:
//
//   - A mark. Each node that sees the session end makes the same one, and other nodes fetch it. It holds the person's
//     names, so that operators can name somebody who is not signed in.
//   - The cutoffs of kills and locks, which also cover people without a session.

// ReauthenticateFor is how long an end makes its user authenticate again. No sign-in shortens that.
const ReauthenticateFor = 30 * 24 * time.Hour

// Kinds of ends after which a person must authenticate again.
const (
	AfterKill    = "kill"
	AfterTimeout = "timeout"
	AfterSignOut = "sign-out"
)

// after returns the kind of an end, or "" if the end needs no new authentication.
func (r Reason) after() string {
	switch r {
	case ReasonKilled, ReasonCutoff, ReasonLocked, ReasonMaintenance:
		return AfterKill
	case ReasonAbsolute, ReasonIdle:
		return AfterTimeout
	case ReasonLogout:
		return AfterSignOut
	}
	return ""
}

// Reauthentication says what the next sign-in of a user needs.
type Reauthentication struct {
	// Since is when the provider must have authenticated the user, or later: a whole second. Zero: any time is good.
	Since time.Time
	After string // the kind of the end at that time
	// Timed means that the provider has reported times of authentication, for any user. The agent then refuses an
	// answer without a time, because anybody can remove the request for it from the link.
	Timed bool
	// Known means that the user has had a session.
	Known bool
}

// Reauthentication returns what the next sign-in of a user needs, if the given kinds of ends count.
func (t *Table) Reauthentication(user Identity, sid string, after []string) (r Reauthentication) {
	t.mu.Lock()
	defer t.mu.Unlock()
	oldest := t.cfg.Clock.Wall().Add(-ReauthenticateFor)
	for w := range t.cutoffsOfLocked(&user, sid) {
		kind, since := w.End.Reason.after(), time.Unix(FreshFrom(w.End.At), 0)
		switch rule := w.rule.(type) {
		case markRule:
			r.Known = r.Known || rule.ofPerson()
		case lockRule: // a thief may have used the password at the provider while it was in force
			if end, ended := rule.endedAt(t, &w.Cutoff); ended && end.After(w.End.At) {
				since = time.Unix(FreshFrom(end), 0)
			}
		}
		// A lock is kept for ReauthenticateFor after its end.
		if slices.Contains(after, kind) && since.After(r.Since) && (since.After(oldest) || is[lockRule](w)) {
			r.Since, r.After = since, kind
		}
	}
	if idle := t.idleSinceLocked(&user); idle.After(r.Since) && slices.Contains(after, AfterTimeout) {
		r.Since = time.Unix(FreshFrom(idle), 0)
		r.After = AfterTimeout
		r.Known = true
	}
	r.Timed = t.issuers[user.Issuer].timed
	return r
}

// issuerFacts is what the sessions and marks in a table have shown about a provider.
type issuerFacts struct {
	timed, untimed bool     // an answer with, and one without, a time of authentication
	ends           []string // the kinds of ends that its people have had
}

// Unchecked reports whether people have signed in at an issuer, and it has never reported a time of authentication.
// ended says whether a session of one of them has had one of the given kinds of ends.
func (t *Table) Unchecked(issuer string, after []string) (unchecked, ended bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.issuers[issuer]
	return f.untimed && !f.timed, slices.ContainsFunc(f.ends, func(kind string) bool { return slices.Contains(after, kind) })
}

func (t *Table) noteIssuerLocked(issuer string, m markRule) {
	if !m.ofPerson() {
		return
	}
	f := t.issuers[issuer]
	f.timed, f.untimed = f.timed || m.timed, f.untimed || !m.timed
	if m.after != "" && !slices.Contains(f.ends, m.after) {
		f.ends = append(f.ends, m.after)
	}
	t.issuers[issuer] = f
}

// evades reports whether a session began after a kill, with an authentication from before. That happens on a node that
// has not learned of the kill yet. timed says that the provider is known to report the time of an authentication.
func (s *Session) evades(w *Cutoff, timed bool) bool {
	if s.Authenticated == AuthenticatedUnknown && !timed {
		return false // the provider may never report the time
	}
	return s.Authenticated != 0 && w.End.Reason.after() == AfterKill && s.Authenticated < FreshFrom(w.End.At) &&
		s.Created.After(w.End.At) && s.Created.Before(w.End.At.Add(ReauthenticateFor))
}
