// SPDX-License-Identifier: Apache-2.0

// Package tokenstore stores the tokens that providers issued for live sessions, in memory and encrypted on disk. While
// a session is live, it uses the tokens to ask the provider whether the user is still allowed (revalidation). When the
// session ends, it revokes them.
//
// Tokens must only be sent to the provider that issued them. The package doesn't create sessions, and only terminates
// them through Sessions.
package tokenstore

import (
	"context"
	"crypto/cipher"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/counter"
	"github.com/curfew-proxy/curfew/internal/util/throttle"
)

// Events that Config.Counts has.
const (
	EventRevalidated        = "revalidated"        // a provider has confirmed a session
	EventGrantRevoked       = "revalidate-revoked" // a provider no longer accepts the tokens of a session
	EventRevalidateFailed   = "revalidate-failed"  // a provider did not answer; the store asks again
	EventTokensNotStored    = "tokens-not-stored"  // an error of the disk
	EventTokensLost         = "tokens-lost"        // stored tokens could not be used after a restart
	EventTokensRevoked      = "tokens-revoked"     // a provider has confirmed it
	EventRevokeFailed       = "revoke-failed"      // the store tries again
	EventRevokeGivenUp      = "revoke-gave-up"     // the tokens were wiped without being revoked
	EventRevokeNotSupported = "revoke-impossible"  // the provider cannot revoke these tokens
	EventRevokeShared       = "revoke-shared"      // tokens were only wiped: another session may share their grant
	EventClientRefused      = "client-refused"     // a provider refuses the agent's client or its request
)

// Sessions is what the store needs of the session table.
type Sessions interface {
	// Identity returns the user of a live session.
	Identity(id session.ID) (user session.Identity, live bool)
	// Validate records that the provider has confirmed a session, and what it says about the user now.
	Validate(id session.ID, user session.Identity) error
	// End ends a session. It returns nil if the session has ended already.
	End(ctx context.Context, id session.ID, end session.End) error
}

// Disk keeps encrypted tokens across restarts. It must be safe for concurrent use.
type Disk interface {
	// PutTokens returns when the tokens are durable.
	PutTokens(id session.ID, encrypted []byte) error
	// DeleteTokensSoon does not block. A crash may undo it.
	DeleteTokensSoon(id session.ID)
	LoadTokens() (map[session.ID][]byte, error)
}

// Config of a Store.
type Config struct {
	Providers *openid.Providers // that are asked about sessions
	// Find returns the configured provider for a registration, or nil.
	Find      func(openid.Registration) Provider
	Sessions  Sessions
	Refreshes Refreshes
	Disk      Disk
	Key       []byte // encrypts the tokens on the disk; KeySize bytes
	Log       *slog.Logger
	Counts    *counter.Set
	OnWipe    func() // is called when tokens were wiped from memory; must not block
	People    People
}

// Provider issues tokens.
type Provider interface {
	Registration() openid.Registration
	Refresh(ctx context.Context, old openid.Tokens, user session.Identity) (openid.Tokens, session.Identity, error)
	Revoke(ctx context.Context, tokens *openid.Tokens) error
	Revalidation() openid.Revalidation
}

// Grant is the tokens of one sign-in.
type Grant struct {
	Session  session.ID // zero if the sign-in has created no session
	Provider Provider
	Tokens   openid.Tokens
}

// Store is safe for concurrent use. It owns the tokens that it is given.
type Store struct {
	cfg      Config
	aead     cipher.AEAD
	wake     chan struct{} // makes runRevocations look at the queues; has room for one
	retryLog throttle.Log

	mu        sync.Mutex // guards the fields below, and all entries
	entries   map[session.ID]*entry
	locked    map[session.ID][]byte         // encrypted with an earlier key
	queues    map[Provider]*revocationQueue // the empty ones are removed
	refreshed map[Provider]time.Time        // when the latest refresh began that has worked
	closed    bool                          // Run has returned
}

// entry is the grant of a live session.
type entry struct {
	Grant
	confirmed  time.Time // when the provider last confirmed the grant
	failed     time.Time // the last attempt to revalidate, if failures > 0
	failures   int       // since confirmed
	unclear    time.Time // of the first openid.ErrRequestRefused since confirmed, or zero
	urgent     bool      // it is due now
	refreshing bool      // a goroutine revalidates the session; only that one changes the other fields
	repeat     bool      // that goroutine must revalidate it once more

	paused time.Duration // since the last revalidation: see Store.CountPause
}

// New returns a store. Call Load next.
func New(cfg Config) (*Store, error) {
	aead, err := newAEAD(cfg.Key)
	if err != nil {
		return nil, fmt.Errorf("token store: %w", err)
	}
	return &Store{cfg: cfg, aead: aead, wake: make(chan struct{}, 1), entries: map[session.ID]*entry{},
		queues: map[Provider]*revocationQueue{}, refreshed: map[Provider]time.Time{}, locked: map[session.ID][]byte{}}, nil
}

// Run revalidates sessions and revokes tokens until ctx is done. Then it wipes all tokens in memory, and returns nil.
func (s *Store) Run(ctx context.Context) error {
	defer s.close()
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { s.runRevocations(ctx) })
	s.cfg.Providers.ForEach(ctx, s.revalidateWhenDue)
	return nil
}

// close wipes all tokens in memory. The sessions that are being revalidated stay until the provider has answered: see record.
func (s *Store) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for id, e := range s.entries {
		e.Tokens.Wipe()
		if !e.refreshing {
			delete(s.entries, id)
		}
	}
	for _, q := range s.queues {
		for i := range q.pending {
			q.pending[i].Tokens.Wipe()
		}
	}
	clear(s.queues)
}

// Put stores the grant of a live session.
func (s *Store) Put(g Grant) {
	s.mu.Lock()
	s.entries[g.Session] = &entry{Grant: g, confirmed: time.Now()}
	s.mu.Unlock()
	s.save(g.Session)
}

// Take removes the grant of a session from memory, and returns it. The disk keeps it until it is revoked.
func (s *Store) Take(id session.ID) (g Grant, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e, ok := s.entries[id]
	if !ok {
		return Grant{}, false
	}
	delete(s.entries, id)
	return e.Grant, true
}

// CanRevalidate reports whether the store has a refresh token of a session.
func (s *Store) CanRevalidate(id session.ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[id]
	return e != nil && len(e.Tokens.Refresh) > 0
}

// SessionsOf returns the sessions whose tokens a provider has issued.
func (s *Store) SessionsOf(p Provider) (list []session.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, e := range s.entries {
		if e.Provider == p {
			list = append(list, id)
		}
	}
	return list
}
