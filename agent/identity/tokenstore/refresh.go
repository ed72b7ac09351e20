// SPDX-License-Identifier: Apache-2.0

package tokenstore

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/groups"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/net/outage"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

const grantRevoked = "the grant was revoked"

// refresh asks the provider about a claimed session, and acts on the answer.
func (s *Store) refresh(ctx context.Context, e *entry) {
	user, live := s.cfg.Sessions.Identity(e.Session)
	if !live {
		return
	}
	old := s.tokensOf(e)
	defer old.Wipe()
	if len(old.Refresh) == 0 { // wiped since the claim
		return
	}
	request, cancel := withStopTimeout(ctx)
	defer cancel()
	began := time.Now()
	tokens, user, err := e.Provider.Refresh(request, old, user)
	if !s.record(e, tokens, err) {
		return
	}
	refused := s.userRefused(e, began, err)
	log := s.cfg.Log.With("session", e.Session, "provider", e.Provider.Registration().Provider)
	switch {
	case err == nil:
		s.cfg.Counts.Inc(EventRevalidated)
		if s.confirm(log, e.Session, user); hasOneToken(e.Provider) {
			s.confirmOthers(log, e, user)
			s.mu.Lock()
			e.confirmed = time.Now() // not before the times in the session table: see showsNewerToken
			s.mu.Unlock()
		}
	case errors.Is(err, groups.ErrTooMany):
		s.endForGroups(ctx, log, e, user.Subject, err)
	case refused && hasOneToken(e.Provider):
		s.oneTokenRefused(ctx, log, e, user)
	case refused:
		s.cfg.Counts.Inc(EventGrantRevoked)
		s.endSession(ctx, log, e.Provider, e.Session, session.ReasonProvider, grantRevoked)
	case ctx.Err() == nil: // otherwise the caller no longer waits for the answer
		s.failed(ctx, log, e, err)
	}
}

func (s *Store) confirm(log *slog.Logger, id session.ID, user session.Identity) {
	err := s.cfg.Sessions.Validate(id, user)
	if err != nil && session.ReasonOf(err) == session.ReasonInternal && !errors.Is(err, session.ErrNotFound) {
		log.Error("the provider confirmed a session, but the confirmation couldn't be recorded", "error", err)
	}
}

// endForGroups ends the sessions that a token vouches for. The provider has answered, so there is no grace time: their
// groups are out of date.
func (s *Store) endForGroups(ctx context.Context, log *slog.Logger, e *entry, subject string, why error) {
	message := jose.Printable(why.Error())
	s.endSession(ctx, log, e.Provider, e.Session, session.ReasonTooManyGroups, message)
	if !hasOneToken(e.Provider) {
		return
	}

	for _, other := range s.revalidatedSessions(e.Provider, subject) {
		s.endSession(ctx, log, e.Provider, other.ID, session.ReasonTooManyGroups, message)
	}
}

// userRefused reports whether the result of a refresh means that the provider refuses the user.
//
// An unclear refusal could be about the agent's request, and would then hit everybody. It counts only if it is
// repeated after the same request has worked for another session. So the first one makes another session due.
func (s *Store) userRefused(e *entry, began time.Time, err error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil:
		s.refreshed[e.Provider] = began
	case !errors.Is(err, openid.ErrRequestRefused):
		return errors.Is(err, openid.ErrGrantRevoked)
	case !e.unclear.IsZero():
		return s.refreshed[e.Provider].After(e.unclear)
	default:
		e.unclear = time.Now()
		for _, other := range s.entries {
			if other.Provider == e.Provider && other.failures == 0 && len(other.Tokens.Refresh) > 0 {
				other.urgent = true
				break
			}
		}
	}
	return false
}

// failed acts on a refresh that says nothing about the user: the session goes on for the grace time.
func (s *Store) failed(ctx context.Context, log *slog.Logger, e *entry, err error) {
	s.cfg.Counts.Inc(EventRevalidateFailed)
	silent := time.Since(e.confirmed).Round(time.Second)
	message := "no refresh has succeeded for " + silent.String() + "; see the agent's log for details"
	if errors.Is(err, openid.ErrClientRefused) || errors.Is(err, openid.ErrRequestRefused) {
		s.cfg.Counts.Inc(EventClientRefused)
		message = "the provider is rejecting the agent's requests and hasn't confirmed the session for " + silent.String()
	} else if outage.Is(err) {
		message = "no response from the provider for " + silent.String()
	}
	s.retryLog.Warn(log, "session not revalidated", "error", err, "last_confirmed", silent)
	if hasOneToken(e.Provider) && !s.cfg.People.Informed() {
		return // a newer token at another node may vouch for the session
	}
	if timeout := e.Provider.Revalidation().Timeout(); timeout > 0 && time.Since(e.confirmed) >= timeout {
		s.endSession(ctx, log, e.Provider, e.Session, session.ReasonUnvalidated, message)
	}
}

// tokensOf returns a copy of the tokens in an entry, which can be wiped at any time.
func (s *Store) tokensOf(e *entry) openid.Tokens {
	s.mu.Lock()
	defer s.mu.Unlock()
	return e.Tokens.Clone()
}

// record records the result of a refresh, and reports whether the store still has the entry. New tokens are on the disk
// when it returns, before anybody uses them: a provider that has replaced a refresh token takes the use of the old one,
// after a restart, for theft.
func (s *Store) record(e *entry, tokens openid.Tokens, err error) (live bool) {
	s.mu.Lock()
	if err == nil {
		e.confirmed, e.failures, e.unclear = time.Now(), 0, time.Time{}
	} else {
		e.failed, e.failures = time.Now(), e.failures+1
	}
	live, closed := s.entries[e.Session] == e, s.closed
	if live && !tokens.Empty() {
		e.Tokens.Wipe()
		e.Tokens = tokens
	}
	s.mu.Unlock()
	if !live {
		s.RevokeLater(Grant{Provider: e.Provider, Tokens: tokens})
		return false
	}
	if !tokens.Empty() {
		s.save(e.Session)
	}
	if closed {
		g, _ := s.Take(e.Session)
		g.Tokens.Wipe()
	}
	return true
}

// withStopTimeout returns a context for a request whose answer must not be lost. It ends two seconds after ctx.
func withStopTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	request, cancel := context.WithTimeout(context.WithoutCancel(ctx), jose.Timeout)
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(stopTimeout, cancel) })
	return request, func() { stop(); cancel() }
}

func (s *Store) endSession(ctx context.Context, log *slog.Logger, p Provider, id session.ID, reason session.Reason,
	message string) {
	log.Warn("terminating session", "reason", reason, "message", message)
	end := session.End{Reason: reason, By: p.Registration().Issuer, Message: message, At: time.Now()}
	if err := s.cfg.Sessions.End(context.WithoutCancel(ctx), id, end); err != nil {
		log.Error("session not terminated", "error", err)
	}
}
