// SPDX-License-Identifier: Apache-2.0

package tokenstore

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	maxRevocations    = 4 // requests to one provider at the same time
	revokeAttempts    = 5
	firstRevokeRetry  = 2 * time.Second // grows fourfold: five attempts take about three minutes
	maxRevocationWait = time.Hour
	replacedDelay     = 2 * time.Second

	// A late revocation waits while a sign-in is pending at its provider: see revocation.yieldsUntil.
	maxPostponement = 10 * time.Minute
	postponeCheck   = time.Second
)

// revocationQueue holds the tokens that are to be revoked at one provider. Each provider has its own, so that one that does not answer
// delays no other.
type revocationQueue struct {
	pending []revocation // in no order
	workers int
}

type revocation struct {
	Grant
	attempts int
	due      time.Time
	// yieldsUntil is set for a revocation that comes well after the end of its session. By then the user may be signing
	// in again, and many providers would revoke that sign-in's grant too. A pending sign-in has no known user, so the
	// revocation waits for all that are pending at its provider. The limit keeps strangers from preventing it.
	yieldsUntil time.Time
}

// revokeLate queues a revocation that yields to sign-ins. The limit for that counts from the first call.
func (s *Store) revokeLate(r revocation, delay time.Duration) {
	r.due = time.Now().Add(delay)
	if r.yieldsUntil.IsZero() {
		r.yieldsUntil = r.due.Add(maxPostponement)
	}
	s.enqueue(r)
}

// RevokeReplaced is RevokeLater for a session whose user has just signed in again, perhaps at another node. It waits
// until this node knows the new session.
func (s *Store) RevokeReplaced(g Grant) {
	s.revokeLate(revocation{Grant: g}, replacedDelay)
}

// RevokeSession revokes the tokens of an ended session in the background. It does not block.
func (s *Store) RevokeSession(id session.ID) {
	if g, ok := s.Take(id); ok {
		s.RevokeLater(g)
	}
}

// RevokeLater revokes tokens in the background. It does not block.
func (s *Store) RevokeLater(g Grant) {
	if g.Tokens.Empty() {
		g.Tokens.Wipe()
		s.deleteStored(g.Session)
		return
	}
	s.enqueue(revocation{Grant: g})
}

// Revoke revokes tokens. If the provider does not confirm, Revoke returns an error, and the store tries again in the background. If the
// provider cannot revoke the tokens at all, the error is openid.ErrCannotRevoke. If another session may
// share them, the error is ErrShared.
func (s *Store) Revoke(ctx context.Context, g Grant) error {
	err := s.tryRevoke(ctx, &g)
	if err != nil && !errors.Is(err, openid.ErrCannotRevoke) {
		s.revokeLate(revocation{Grant: g}, 0)
	}
	return err
}

func (s *Store) tryRevoke(ctx context.Context, g *Grant) error {
	err := s.checkShared(g) // before each attempt, because the user can sign in between two
	if err == nil {
		err = g.Provider.Revoke(ctx, &g.Tokens)
	}
	switch {
	case errors.Is(err, ErrShared):
		s.Discard(*g)
		s.cfg.Counts.Inc(EventRevokeShared)
	case err == nil:
		s.cfg.Counts.Inc(EventTokensRevoked)
	case errors.Is(err, openid.ErrCannotRevoke):
		s.cfg.Counts.Inc(EventRevokeNotSupported)
	default:
		s.cfg.Counts.Inc(EventRevokeFailed)
		s.retryLog.Warn(s.cfg.Log, "tokens not revoked", "session", g.Session,
			"provider", g.Provider.Registration().Provider, "error", err)
		return err
	}
	s.deleteStored(g.Session)
	s.cfg.OnWipe()
	return err
}

func (s *Store) enqueue(r revocation) {
	s.mu.Lock()
	q := s.queues[r.Provider]
	if q == nil {
		q = &revocationQueue{}
		s.queues[r.Provider] = q
	}
	q.pending = append(q.pending, r)
	s.mu.Unlock()
	s.wakeUp()
}

func (s *Store) wakeUp() { wait.Wake(s.wake) }

// runRevocations revokes the tokens in the queues until ctx is done.
func (s *Store) runRevocations(ctx context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	for ctx.Err() == nil {
		r, wait, ok := s.nextRevocation(time.Now())
		if ok {
			workers.Go(func() { s.work(ctx, r) })
			continue
		}
		select {
		case <-ctx.Done():
		case <-s.wake:
		case <-time.After(wait):
		}
	}
}

// nextRevocation removes a revocation that is due from its queue, for a new worker. If there is none, it returns how long to wait.
func (s *Store) nextRevocation(now time.Time) (r revocation, wait time.Duration, ok bool) {
	signingIn := s.cfg.People.SignInsAt() // first, because its owner calls the store with a lock held
	s.mu.Lock()
	defer s.mu.Unlock()
	wait = maxRevocationWait
	for p, q := range s.queues {
		if q.workers >= maxRevocations {
			continue // a worker that finishes calls wakeUp
		}
		for i, r := range q.pending {
			if left := r.due.Sub(now); left > 0 {
				wait = min(wait, left)
				continue
			}
			if signingIn[p] && now.Before(r.yieldsUntil) {
				wait = min(wait, postponeCheck)
				continue
			}
			last := len(q.pending) - 1
			q.pending[i], q.pending[last] = q.pending[last], revocation{}
			q.pending = q.pending[:last]
			q.workers++
			return r, 0, true
		}
	}
	return revocation{}, wait, false
}

// work makes one attempt to revoke tokens, and schedules the next one if that fails.
func (s *Store) work(ctx context.Context, r revocation) {
	defer s.workerDone(r.Provider)
	if err := s.tryRevoke(ctx, &r.Grant); err == nil || errors.Is(err, openid.ErrCannotRevoke) {
		return
	}
	if r.attempts++; r.attempts < revokeAttempts {
		s.revokeLate(r, firstRevokeRetry<<(2*(r.attempts-1)))
		return
	}
	r.Tokens.Wipe()
	s.deleteStored(r.Session)
	s.cfg.OnWipe()
	s.cfg.Counts.Inc(EventRevokeGivenUp)
	s.cfg.Log.Error("tokens wiped without being revoked", "session", r.Session, "provider", r.Provider.Registration().Provider)
}

func (s *Store) workerDone(p Provider) {
	s.mu.Lock()
	if q := s.queues[p]; q != nil { // nil after close
		if q.workers--; q.workers == 0 && len(q.pending) == 0 {
			delete(s.queues, p)
		}
	}
	s.mu.Unlock()
	s.wakeUp()
}
