// SPDX-License-Identifier: Apache-2.0

package tokenstore

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
)

// The sessions of one person are not independent at a provider. Many providers revoke all tokens of a browser, or of a
// user, together with one of them. Some keep only the newest refresh token of a user: then that token vouches for all
// sessions of the person, and passes to another one when its own session ends.

// ErrShared means that tokens were wiped and not revoked, because that might end another session of their user. It
// wraps openid.ErrCannotRevoke.
var ErrShared = fmt.Errorf("%w without terminating the user's other sessions", openid.ErrCannotRevoke)

// clockError is how far the time of a confirmation in the session table can be from that in an entry.
const clockError = 100 * time.Millisecond

// People knows the sessions of people, on all nodes.
type People interface {
	// IsSignedIn reports whether a person has a live session.
	IsSignedIn(issuer, subject string) bool
	// SessionsOf returns the live sessions of a person. It may be slow.
	SessionsOf(issuer, subject string) []session.Session
	// Unconfirmed returns how long ago the provider last confirmed a session.
	Unconfirmed(s *session.Session) (age time.Duration, known bool)
	// Unseen reports whether a person may have tokens that belong to none of these sessions: because a sign-in is
	// almost complete, or because a node does not answer.
	Unseen(issuer, subject string) (signingIn, silentNode bool)
	// SignInsAt returns the providers with a pending sign-in whose user is not known yet.
	SignInsAt() map[Provider]bool
	// Informed is session.Table.Informed.
	Informed() bool
	// AwaitsKey reports whether other nodes may still return the key: Unlock or DropLocked will follow Load.
	AwaitsKey() bool
}

// checkShared returns ErrShared if it could harm another session to revoke a grant. It is no remedy to wait for a silent
// node: a late revocation can break the user's next sign-in at the provider.
func (s *Store) checkShared(g *Grant) error {
	issuer, subject := g.Provider.Registration().Issuer, g.Tokens.Subject()
	if subject == "" || g.Tokens.Empty() {
		return nil
	}
	signingIn, silentNode := s.cfg.People.Unseen(issuer, subject) // first, because a sign-in becomes a session
	if signingIn || silentNode || s.cfg.People.IsSignedIn(issuer, subject) {
		return ErrShared
	}
	return nil
}

func hasOneToken(p Provider) bool {
	one, ok := p.(interface{ OneToken() bool })
	return ok && one.OneToken()
}

// revalidatedSessions returns those live sessions of a person that the provider is asked about, the newest last.
func (s *Store) revalidatedSessions(p Provider, subject string) []session.Session {
	list := s.cfg.People.SessionsOf(p.Registration().Issuer, subject)
	list = slices.DeleteFunc(list, func(other session.Session) bool { return other.Validated == 0 })
	slices.SortFunc(list, func(a, b session.Session) int { return a.Created.Compare(b.Created) })
	return list
}

// Discard wipes tokens without revoking them. If they have replaced those of a live session at the provider, that
// session gets them.
func (s *Store) Discard(g Grant) {
	defer g.Tokens.Wipe()
	if !hasOneToken(g.Provider) || len(g.Tokens.Refresh) == 0 {
		return
	}
	list := s.revalidatedSessions(g.Provider, g.Tokens.Subject())
	if len(list) == 0 || !g.Tokens.Issued.After(list[len(list)-1].Created) {
		return
	}
	heir := &list[len(list)-1]
	s.mu.Lock()
	old := s.entries[heir.ID]
	if s.closed || old != nil && !g.Tokens.Issued.After(old.Tokens.Issued) {
		s.mu.Unlock()
		return
	}
	if old != nil {
		old.Tokens.Wipe()
	}
	s.entries[heir.ID] = &entry{Grant: Grant{heir.ID, g.Provider, g.Tokens.Clone()}, confirmed: time.Now(), urgent: true}
	s.mu.Unlock()
	s.confirm(s.cfg.Log, heir.ID, heir.Identity) // so the node with the replaced token learns of this one
	s.save(heir.ID)
	if _, live := s.cfg.Sessions.Identity(heir.ID); !live { // it has ended meanwhile
		s.RevokeSession(heir.ID)
	}
}

// confirmOthers records a confirmation by the only token of a person in that person's other sessions.
func (s *Store) confirmOthers(log *slog.Logger, e *entry, user session.Identity) {
	for _, other := range s.revalidatedSessions(e.Provider, user.Subject) {
		if other.ID != e.Session {
			user.ACR, user.AMR, user.AuthTime = other.Identity.ACR, other.Identity.AMR, other.Identity.AuthTime
			s.confirm(log, other.ID, user)
		}
	}
}

// oneTokenRefused acts on the refusal of a token that a later sign-in can have replaced. If one has, the new token
// vouches for the session. Otherwise the refusal counts for all sessions of the person.
func (s *Store) oneTokenRefused(ctx context.Context, log *slog.Logger, e *entry, user session.Identity) {
	if signingIn, _ := s.cfg.People.Unseen(user.Issuer, user.Subject); signingIn {
		return // the next attempt decides
	}
	list := s.revalidatedSessions(e.Provider, user.Subject)
	if slices.ContainsFunc(list, func(other session.Session) bool { return s.showsNewerToken(&other, e) }) {
		s.forget(e)
		return
	}
	s.cfg.Counts.Inc(EventGrantRevoked)
	for _, other := range list {
		if other.ID != e.Session {
			s.endSession(ctx, log, e.Provider, other.ID, session.ReasonProvider, grantRevoked)
		}
	}
	s.endSession(ctx, log, e.Provider, e.Session, session.ReasonProvider, grantRevoked)
}

// showsNewerToken reports whether a session of a person shows that the provider has issued a token after that in e.
func (s *Store) showsNewerToken(other *session.Session, e *entry) bool {
	age, known := s.cfg.People.Unconfirmed(other)
	s.mu.Lock()
	defer s.mu.Unlock()
	if here := s.entries[other.ID]; here != nil && here != e {
		return here.Tokens.Issued.After(e.Tokens.Issued)
	}
	madeSince := other.ID != e.Session && other.Created.After(e.Tokens.Issued)
	return madeSince || known && age+clockError < time.Since(e.confirmed) // or another node has confirmed it
}

// forget wipes the tokens in an entry. Its session goes on.
func (s *Store) forget(e *entry) {
	s.mu.Lock()
	current := s.entries[e.Session] == e
	if current {
		delete(s.entries, e.Session)
		e.Tokens.Wipe()
	}
	s.mu.Unlock()
	if current {
		s.deleteStored(e.Session)
		s.cfg.OnWipe()
	}
}
