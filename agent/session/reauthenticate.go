// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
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
	case ReasonKilled, ReasonCutoff, ReasonLocked:
		return AfterKill
	case ReasonAbsolute, ReasonIdle:
		return AfterTimeout
	case ReasonLogout:
		return AfterSignOut
	}
	return ""
}

// mark is what the Issuer of a mark encodes. Marks that differ in it do not merge.
type mark struct {
	after  string
	timed  bool // the provider had reported when it authenticated the person
	issuer string
}

func (m mark) String() string {
	return markIssuer + m.after + ":" + strconv.FormatBool(m.timed) + ":" + m.issuer
}

func (w *Cutoff) mark() mark {
	after, rest, _ := strings.Cut(strings.TrimPrefix(w.Issuer, markIssuer), ":")
	timed, issuer, _ := strings.Cut(rest, ":")
	return mark{after, timed == "true", issuer}
}

// user returns the person of a mark, with names only.
func (w *Cutoff) user() (i Identity) {
	_ = json.Unmarshal([]byte(w.End.Message), &i) // without names, the subject is still known
	i.Issuer, i.Subject = w.mark().issuer, w.Subject
	return i
}

// Reauthentication says what the next sign-in of a user needs.
type Reauthentication struct {
	// Since is when the provider must have authenticated the user, or later: a whole second. Zero: any time is good.
	Since time.Time
	After string // the kind of the end at that time
	// Timed means that the provider has reported times of authentication, for this user if there was a session. The
	// agent then refuses an answer without a time, because a thief can remove the request for it from the link.
	Timed bool
	// Known means that the user has had a session.
	Known bool
}

// Reauthentication returns what the next sign-in of a user needs, if the given kinds of ends count.
func (t *Table) Reauthentication(user Identity, sid string, after []string) (r Reauthentication) {
	t.mu.Lock()
	defer t.mu.Unlock()
	oldest := t.cfg.Clock.Wall().Add(-ReauthenticateFor)
	for w := range t.cutoffs.of(&user, sid) {
		if w.kind() == kindMark {
			r.Known, r.Timed = true, r.Timed || w.mark().timed
		}
		kind, since := w.End.Reason.after(), time.Unix(FreshFrom(w.End.At), 0)
		if w.kind() == kindLock { // a thief may have used the password at the provider while it was in force
			if end, ended := t.lockEndLocked(&w.Cutoff); ended && end.After(w.End.At) {
				since = time.Unix(FreshFrom(end), 0)
			}
		}
		// A lock is kept for ReauthenticateFor after its end.
		if slices.Contains(after, kind) && since.After(r.Since) && (since.After(oldest) || w.kind() == kindLock) {
			r.Since, r.After = since, kind
		}
	}
	if !r.Known {
		r.Timed = t.issuers[user.Issuer].timed
	}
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

func (t *Table) noteIssuerLocked(m mark) {
	f := t.issuers[m.issuer]
	f.timed, f.untimed = f.timed || m.timed, f.untimed || !m.timed
	if m.after != "" && !slices.Contains(f.ends, m.after) {
		f.ends = append(f.ends, m.after)
	}
	t.issuers[m.issuer] = f
}

// isPerson reports whether a provider can authenticate the user of a session again.
func (e *entry) isPerson() bool {
	return e.identity != nil && (e.Method == MethodBrowser || e.Method == MethodDevice ||
		e.Method == MethodToken && !e.identity.AuthTime.IsZero())
}

// markLocked notes the end of a session. The mark reaches the disk soon; after a crash, Restore makes it again.
func (t *Table) markLocked(e *entry, end *End) {
	after := end.Reason.after()
	if after == "" || end.At.IsZero() || !e.isPerson() {
		return
	}
	at := end.At
	if after == AfterTimeout { // a node that was down notices it late, and each node at another instant
		at = time.Unix(0, min(at.UnixNano(), e.deadline, t.cfg.Clock.Wall().UnixNano()))
		at = time.Unix(FreshFrom(at), 0)
	}
	i := &e.identity.Identity
	names, _ := json.Marshal(struct { // never fails
		Email    string `json:"email,omitempty"`
		UserName string `json:"user_name,omitempty"`
		UPN      string `json:"upn,omitempty"`
	}{i.Email, i.UserName, i.UPN})
	t.keepLocked(Cutoff{
		Issuer: mark{after, !i.AuthTime.IsZero(), i.Issuer}.String(), Subject: i.Subject,
		Origin: e.origin(), Before: max(e.born+OriginTime(at.UnixNano()-e.created), 1),
		Keep: ReauthenticateFor, Fresh: FreshFrom(at), End: End{Reason: end.Reason, Message: string(names), At: at.UTC()},
	})
}

// keepLocked adds a cutoff without a pass over the sessions, and without waiting for the disk.
func (t *Table) keepLocked(w Cutoff) (news bool) {
	now := t.cfg.Clock.Boot()
	w.Learned = now
	m, news := t.putCutoffLocked(w, now)
	if !news {
		return false
	}
	if store, ok := t.cfg.Cutoffs.(interface{ SaveCutoffSoon(Cutoff) }); ok {
		store.SaveCutoffSoon(m.Cutoff)
	}
	if w.End.Reason.after() == AfterKill {
		select {
		case t.recheck <- struct{}{}:
		default:
		}
	}
	return true
}

// evades reports whether a session began after a kill, with an authentication from before. That happens on a node that
// has not learned of the kill yet.
func (s *Session) evades(w *Cutoff) bool {
	if s.Authenticated == AuthenticatedUnknown && (w.kind() != kindMark || !w.mark().timed) {
		return false // the provider may never report the time
	}
	return s.Authenticated != 0 && w.End.Reason.after() == AfterKill && s.Authenticated < FreshFrom(w.End.At) &&
		s.Created.After(w.End.At) && s.Created.Before(w.End.At.Add(ReauthenticateFor))
}

// recheckSessions ends the sessions that the cutoffs of keepLocked end, until ctx is done.
func (t *Table) recheckSessions(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.recheck:
		}
		ends := map[End][]ID{}
		t.eachLive(func(e *entry) {
			if e.Method == MethodControl && len(t.cutoffs.locks) == 0 {
				return
			}
			s := t.sessionLocked(e)
			if w, ok := t.cutoffForLocked(&s); ok && (w.kind() != kindEnd || s.evades(&w)) {
				ends[w.sessionEnd()] = append(ends[w.sessionEnd()], e.id)
			}
		})
		for end, ids := range ends {
			_, _ = t.EndAll(ids, end) // the ends stay marked as unsaved, and the next merge tries again
		}
	}
}

// sessionEnd returns the end of the sessions that a cutoff ends.
func (w *Cutoff) sessionEnd() End {
	if w.kind() == kindMark {
		return End{Reason: ReasonKilled, Message: "it began after a kill, without a new authentication", At: w.End.At}
	}
	return w.End
}

// People returns the users who have a session, or had one lately, each once and with names only.
func (t *Table) People() []Identity {
	var list []Identity
	seen := map[[2]string]bool{}
	add := func(i Identity) {
		if key := [2]string{i.Issuer, i.Subject}; !seen[key] {
			seen[key] = true
			list = append(list, i.Names())
		}
	}
	t.each(func(e *entry) {
		if e.identity != nil {
			add(e.identity.Identity)
		}
	})
	marks := slices.DeleteFunc(t.Cutoffs(), func(w Cutoff) bool { return w.kind() != kindMark })
	slices.SortFunc(marks, func(a, b Cutoff) int { return b.End.At.Compare(a.End.At) }) // the newest names win
	for i := range marks {
		add(marks[i].user())
	}
	return list
}
