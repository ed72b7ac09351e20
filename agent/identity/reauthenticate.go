// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"context"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// After the end of a session, the provider must authenticate its user again. The agent learns who signs in only from
// the provider's answer. So the first request lets the provider use its single sign-on, and a second one follows only
// if the authentication in the answer is too old. Either way, the user enters the password once.

// Ends is what sign-ins need to know about sessions that have ended. It is implemented by registry.Registry.
type Ends interface {
	// CheckLocks returns an *api.Error if a lock applies to a user.
	CheckLocks(user session.Identity) error
	// Reauthentication returns what a sign-in of a user needs, by a value of session.Facts.Method.
	Reauthentication(user session.Identity, sid, method string) session.Reauthentication
	// Request returns how to begin a sign-in at an issuer, as long as the user is not known: whether to ask for the
	// time of the authentication, and whether to ask for an authentication.
	Request(issuer string) (timed, prompt bool)
	// FreshSince returns when a credential of the user last changed, or zero. The provider must have authenticated the
	// user since then.
	FreshSince(user session.Identity, sid string) time.Time
}

// rounding is the largest error of a time of authentication that comes from whole seconds in a provider's answer.
const rounding = 2 * time.Second

// authenticatedAt returns when the provider authenticated the user, by the clock of this host. Zero: it does not say.
//
// The time of issue shows how far the provider's clock is off. A larger difference than clocks may have is not
// corrected, because some providers date their tokens back on purpose.
func authenticatedAt(s *openid.SignIn) time.Time {
	at := s.Identity.AuthTime
	if at.IsZero() || s.IssuedAt.IsZero() {
		return at
	}
	switch behind := s.ReceivedAt.Sub(s.IssuedAt); {
	case behind >= 0 && s.RequestedAt.Sub(s.IssuedAt) < time.Second: // the clocks agree
		return at
	case behind.Abs() > session.AuthLeeway+rounding:
		return at
	default:
		return at.Add(behind + time.Second) // rather late than early, or a user who was quick is refused
	}
}

// tooOld returns "" if the authentication in an answer is as recent as the last end of the user's sessions requires.
// Otherwise it returns a reason for the user, and the time from which an authentication is good.
func (l *logins) tooOld(lg *login, s *openid.SignIn, method string) (reason string, since time.Time) {
	need := l.cfg.Ends.Reauthentication(s.Identity, s.SID, method)
	if p, ok := lg.provider.(interface{ Untimed() bool }); ok && p.Untimed() {
		need.Timed = false // marks of earlier releases have taken auth_time 0 for a time
	}

	since, event := need.Since, "your last session ended"
	asked := lg.requirement.asked
	if !asked.IsZero() && since.After(l.now().Add(rounding)) { // the clock of another node is ahead
		since = asked.Add(-rounding)
	}
	if lg.requirement.extends && since.Before(asked.Add(-rounding)) {
		since, event = asked.Add(-rounding), "you asked to extend your session"
	}
	switch at := authenticatedAt(s); {
	case since.IsZero():
	case at.IsZero() && (need.Timed || asked.IsZero() && method == session.MethodBrowser):
		reason = "the provider didn't report when it authenticated you (auth_time)"
	case at.IsZero(): // it never does: there is nothing to check
	case at.After(l.now().Add(session.AuthLeeway + rounding)):
		reason = "the provider reported an authentication time in the future (auth_time): check the clocks"
	case at.Before(since):
		reason = fmt.Sprintf("the provider authenticated you at %s, before %s", at.UTC().Format(time.DateTime+" MST"), event)
	}
	return reason, since
}

// reuseOf returns how long after an authentication a provider may decline to authenticate the user again.
func reuseOf(p Provider) time.Duration {
	if p, ok := p.(*openid.Provider); ok {
		return p.Reuse()
	}
	return 0
}

// whenToRetry returns advice for a user whose provider has reused an authentication because it was so recent.
// Otherwise it returns "".
func (l *logins) whenToRetry(lg *login, s *openid.SignIn) string {
	reuse := reuseOf(lg.provider)
	at := authenticatedAt(s)
	over := at.Add(reuse + rounding)
	if reuse == 0 || !lg.requirement.prompt || at.After(lg.since) || over.Before(lg.since) {
		return ""
	}

	wait := max(over.Sub(l.now()).Round(time.Second), time.Second)
	return "the provider won't prompt you again this soon; try again in " + wait.String()
}

// waitUntil waits for the second from which an authentication is good. A provider that needs no password, for example
// with Kerberos, would otherwise authenticate the user within the second of the end.
func (l *logins) waitUntil(ctx context.Context, since time.Time) {
	if left := since.Sub(l.now()); left > 0 && left <= rounding {
		wait.For(ctx, left)
	}
}

// firstRequest returns a requirement with what all sign-ins at a provider ask for.
func (l *logins) firstRequest(p Provider, r requirement) requirement {
	timed, prompt := l.cfg.Ends.Request(p.Issuer())
	r.timed, r.extends = timed, r.extends && timed // not if no end needs a new authentication
	r.aged = l.cfg.Settings.Load().Sessions.MaxAuthAge > 0
	if prompt || r.extends {
		return r.withPrompt(l.now())
	}
	return r
}

// extends reports whether a sign-in of the command line only renews the live session of its key.
func (l *logins) extends(key session.Key, r requirement) bool {
	s, err := l.cfg.Sessions.Newest(key)
	return err == nil && s.Ended == nil && r.Missing(s.Identity, l.now()) == ""
}

// mayExtend reports whether a sign-in of the command line may move the deadline of a live session. An extension has
// been checked by tooOld. The provider can grant a step-up without a password, so its answer must show that it has
// authenticated the user in this sign-in.
func (l *logins) mayExtend(lg *login) bool {
	if lg.requirement.extends || !lg.requirement.timed { // without timed, no extension needs an authentication
		return true
	}
	at := authenticatedAt(&lg.signIn)
	return !at.Before(lg.since.Add(-rounding)) && !at.After(l.now().Add(session.AuthLeeway+rounding))
}

// keepDeadline makes the session of a sign-in end no later than the one that it replaces.
func (lg *login) keepDeadline(old *session.Session) {
	if limit := &lg.signIn.NotAfter; limit.IsZero() || old.Deadline.Before(*limit) {
		*limit = old.Deadline
	}
}
