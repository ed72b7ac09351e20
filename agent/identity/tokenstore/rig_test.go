// SPDX-License-Identifier: Apache-2.0

package tokenstore

import (
	"context"
	"log/slog"
	"maps"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

// rig is a store with a provider, and with one session: session.ID{1}, of alice.
type rig struct {
	*Store
	provider  *fakeprovider.Provider
	providers *openid.Providers
	sessions  *fakeSessions
	disk      *fakeDisk
}

// newRig returns a rig. Answer serves the requests for new tokens.
func newRig(t *testing.T, answer http.HandlerFunc, change ...func(*openid.Config)) *rig {
	t.Helper()
	f := fakeprovider.Start(t)
	f.Token = answer
	c := f.Config()
	for _, f := range change {
		f(&c)
	}
	r := &rig{provider: f, providers: fakeprovider.Connect(t, c), disk: &fakeDisk{tokens: map[session.ID][]byte{}},
		sessions: &fakeSessions{user: session.Identity{Issuer: f.URL, Subject: "alice", Groups: []string{"dba"}, ACR: "2"}, live: true}}
	r.restart(t)
	r.Put(Grant{Session: session.ID{1}, Provider: r.providers.All()[0], Tokens: openid.Tokens{
		Refresh: []byte("refresh-token-0"), Access: []byte("access-token-0"), IDToken: []byte(f.IDToken(t, "the nonce", nil))}})
	return r
}

func (r *rig) config(t *testing.T) Config {
	find := func(want openid.Registration) Provider {
		for _, p := range r.providers.All() {
			if p.Registration() == want {
				return p
			}
		}
		return nil
	}
	return Config{Providers: r.providers, Find: find, Sessions: r.sessions, Refreshes: noRefreshes{}, Disk: r.disk, Key: make([]byte, KeySize),
		Log: slog.New(slog.NewTextHandler(t.Output(), nil)), OnWipe: func() {}, People: &nobody{}}
}

// restart replaces the store by one that loads what is on the disk.
func (r *rig) restart(t *testing.T) (orphaned []session.ID) {
	t.Helper()
	s, err := New(r.config(t))
	if err != nil {
		t.Fatal(err)
	}
	if orphaned, err = s.Load(); err != nil {
		t.Fatal(err)
	}
	r.Store = s
	return orphaned
}

// run runs the store until the test ends, or until the test calls stop.
func (r *rig) run(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = r.Run(ctx) }) // it returns nil
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

// queued returns how many grants wait to be revoked.
func (s *Store) queued() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range s.queues {
		n += len(q.pending)
	}
	return n
}

func all(session.ID) bool { return true }

// fakeSessions is a session table in which all sessions have the same user, and live until one of them ends.
type fakeSessions struct {
	mu        sync.Mutex
	user      session.Identity
	live      bool
	ended     []session.End
	validated int
}

func (s *fakeSessions) Identity(session.ID) (session.Identity, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.user, s.live
}

func (s *fakeSessions) Validate(_ session.ID, user session.Identity) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.user, s.validated = user, s.validated+1
	return nil
}

func (s *fakeSessions) End(_ context.Context, _ session.ID, end session.End) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.live, s.ended = false, append(s.ended, end)
	return nil
}

func (s *fakeSessions) validations() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.validated
}

type fakeDisk struct {
	mu     sync.Mutex
	tokens map[session.ID][]byte
}

func (d *fakeDisk) isEmpty() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.tokens) == 0
}

func (d *fakeDisk) PutTokens(id session.ID, encrypted []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tokens[id] = encrypted
	return nil
}

func (d *fakeDisk) DeleteTokensSoon(id session.ID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.tokens, id)
}

func (d *fakeDisk) LoadTokens() (map[session.ID][]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.tokens), nil
}

// noRefreshes remembers no provider. test/suites/signin has the tests with the real registry.
type noRefreshes struct{}

func (noRefreshes) NeedsRefresh(_, _ string, hasToken bool) bool { return hasToken }
func (noRefreshes) AwaitRefresh(session.ID) error                { return nil }

// nobody is the People of a node where no user has a second session.
type nobody struct {
	pending               map[Provider]bool
	uninformed, awaitsKey bool
}

func (*nobody) IsSignedIn(string, string) bool                     { return false }
func (*nobody) SessionsOf(string, string) []session.Session        { return nil }
func (*nobody) Unconfirmed(*session.Session) (time.Duration, bool) { return 0, false }
func (*nobody) Unseen(string, string) (bool, bool)                 { return false, false }
func (n *nobody) SignInsAt() map[Provider]bool                     { return n.pending }
func (n *nobody) Informed() bool                                   { return !n.uninformed }
func (n *nobody) AwaitsKey() bool                                  { return n.awaitsKey }
