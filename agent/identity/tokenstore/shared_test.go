// SPDX-License-Identifier: Apache-2.0

package tokenstore

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

// company is a provider with several users, and the sessions of all nodes. A refresh token is the name of its user and a
// number.
type company struct {
	nobody
	*rig
	mu                    sync.Mutex
	live                  []session.Session
	confirmed             map[session.ID]time.Time
	answers               map[string]string // for refresh tokens that do not work
	signingIn, silentNode bool
}

func newCompany(t *testing.T, profile string) *company {
	c := &company{confirmed: map[session.ID]time.Time{}, answers: map[string]string{}}
	c.rig = newRig(t, func(w http.ResponseWriter, r *http.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if answer := c.answers[r.FormValue("refresh_token")]; answer != "" {
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, `{"error":%q}`, answer)
			return
		}
		fmt.Fprint(w, `{"access_token":"a"}`)
	}, func(cfg *openid.Config) {
		cfg.Profile, cfg.Revalidation = profile, openid.Revalidation{Every: time.Hour, Grace: time.Hour}
	})
	c.Take(session.ID{1})
	c.cfg.Sessions, c.cfg.People = c, c
	return c
}

// grant returns tokens of a user that the provider has just issued.
func (c *company) grant(t *testing.T, user string, n byte) Grant {
	idToken := c.provider.IDToken(t, "", func(claims fakeprovider.Object) { claims["sub"] = user })
	return Grant{Provider: c.providers.All()[0],
		Tokens: openid.Tokens{Refresh: fmt.Append(nil, user, n), Access: []byte("a"),
			IDToken: []byte(idToken), Issued: time.Now()}}
}

// signIn makes the session n. With here, this node has its tokens.
func (c *company) signIn(t *testing.T, user string, n byte, here bool) {
	g := c.grant(t, user, n)
	g.Session = session.ID{n}
	c.live = append(c.live, session.Session{ID: g.Session, Created: time.Now(), Validated: 1,
		Identity: session.Identity{Issuer: c.provider.URL, Subject: user}})
	if c.confirmed[g.Session] = time.Now(); here {
		c.Put(g)
	}
}

// signOut ends the session n, and returns the result of the revocation.
func (c *company) signOut(t *testing.T, n byte) error {
	g, _ := c.Take(session.ID{n})
	_ = c.End(t.Context(), g.Session, session.End{})
	return c.Revoke(t.Context(), g)
}

// ask revalidates some sessions in turn, and compares the live ones afterwards.
func (c *company) ask(t *testing.T, which []byte, want ...byte) {
	t.Helper()
	for _, n := range which {
		c.Revalidate(t.Context(), func(id session.ID) bool { return id[0] == n })
	}
	var have []byte
	for _, s := range c.live {
		have = append(have, s.ID[0])
	}
	if !slices.Equal(have, want) {
		t.Fatalf("after asking about %v, %v live; want %v", which, have, want)
	}
}

func (c *company) Identity(id session.ID) (session.Identity, bool) {
	if i := slices.IndexFunc(c.live, func(s session.Session) bool { return s.ID == id }); i >= 0 {
		return c.live[i].Identity, true
	}
	return session.Identity{}, false
}

func (c *company) Validate(id session.ID, _ session.Identity) error {
	c.confirmed[id] = time.Now()
	return nil
}

func (c *company) End(_ context.Context, id session.ID, _ session.End) error {
	c.live = slices.DeleteFunc(c.live, func(s session.Session) bool { return s.ID == id })
	return nil
}

func (c *company) SessionsOf(_, subject string) []session.Session {
	return slices.DeleteFunc(slices.Clone(c.live), func(s session.Session) bool { return s.Identity.Subject != subject })
}

func (c *company) IsSignedIn(_, subject string) bool { return len(c.SessionsOf("", subject)) > 0 }

func (c *company) Unconfirmed(s *session.Session) (time.Duration, bool) {
	return time.Since(c.confirmed[s.ID]), true
}

func (c *company) Unseen(string, string) (bool, bool) { return c.signingIn, c.silentNode }

func TestRevokedOnlyIfNothingSharesTheGrant(t *testing.T) {
	for name, other := range map[string]func(*company){
		"a session here":            func(c *company) { c.signIn(t, "alice", 3, true) },
		"a session at another node": func(c *company) { c.signIn(t, "alice", 3, false) },
		"a sign-in":                 func(c *company) { c.signingIn = true },
		"a silent node":             func(c *company) { c.silentNode = true },
		"":                          func(c *company) { c.signIn(t, "bob", 3, true) },
	} {
		c := newCompany(t, "")
		c.signIn(t, "alice", 2, true)
		other(c)
		token := c.entries[session.ID{2}].Tokens.Refresh
		err := c.signOut(t, 2)
		shared := name != ""
		if errors.Is(err, ErrShared) != shared || (c.provider.Revoked.Load() == 0) != shared {
			t.Errorf("with %q: %v, %d revoked", name, err, c.provider.Revoked.Load())
		}
		if token[0] != 0 || c.disk.tokens[session.ID{2}] != nil || c.queued() != 0 {
			t.Errorf("with %q: the tokens are not wiped", name)
		}
	}
}

// The user can sign in between two attempts to revoke.
func TestNoLateRevocationHitsANewSession(t *testing.T) {
	c := newCompany(t, "")
	c.signIn(t, "alice", 2, true)
	c.provider.FailRevokes.Store(1)
	if err := c.signOut(t, 2); err == nil || c.queued() != 1 {
		t.Fatalf("%v, %d queued", err, c.queued())
	}
	c.signIn(t, "alice", 3, false)
	r, _, _ := c.nextRevocation(time.Now())
	if c.work(t.Context(), r); c.provider.Revoked.Load() != 0 || c.queued() != 0 {
		t.Errorf("%d revoked, %d queued", c.provider.Revoked.Load(), c.queued())
	}
}

func TestUnclearRefusal(t *testing.T) {
	c := newCompany(t, "")
	c.signIn(t, "alice", 2, true)
	c.signIn(t, "bob", 3, true)
	c.answers = map[string]string{"alice2": "invalid_request", "bob3": "invalid_request"}
	c.ask(t, []byte{2}, 2, 3)
	if !c.entries[session.ID{3}].isDue(time.Now()) {
		t.Error("no other session is asked about for comparison")
	}
	c.ask(t, []byte{3, 2, 3, 2}, 2, 3) // it hits everybody
	delete(c.answers, "bob3")
	c.ask(t, []byte{3, 2}, 3)
}

func TestCutOffNodeMayLackTheOneToken(t *testing.T) {
	c := newCompany(t, "dex")
	c.signIn(t, "alice", 2, true)
	c.answers["alice2"] = "server_error"
	c.entries[session.ID{2}].confirmed = time.Now().Add(-3 * time.Hour)

	c.uninformed = true
	c.ask(t, []byte{2}, 2)
	c.uninformed = false
	c.ask(t, []byte{2})
}

func TestProviderWithOneToken(t *testing.T) {
	start := func(t *testing.T, secondHere bool) *company {
		c := newCompany(t, "dex")
		c.signIn(t, "alice", 2, true)
		c.signIn(t, "alice", 3, secondHere)
		c.answers["alice2"] = "invalid_grant"
		return c
	}
	t.Run("the newest token vouches for all sessions", func(t *testing.T) {
		c, began := start(t, true), time.Now()
		c.ask(t, []byte{2, 3}, 2, 3)
		if c.confirmed[session.ID{2}].Before(began) || c.CanRevalidate(session.ID{2}) {
			t.Error("the first session is not confirmed, or keeps its token")
		}
		c.answers["alice3"] = "invalid_grant"
		c.ask(t, []byte{3})
	})
	t.Run("at another node", func(t *testing.T) { start(t, false).ask(t, []byte{2}, 2, 3) })
	t.Run("the token outlives its session", func(t *testing.T) {
		c := start(t, true)
		_ = c.signOut(t, 3)
		c.ask(t, []byte{2}, 2)
		c.answers["alice3"] = "invalid_grant"
		c.ask(t, []byte{2})
	})
	t.Run("an older token does not replace it", func(t *testing.T) {
		c := start(t, true)
		_ = c.signOut(t, 2)
		c.ask(t, []byte{3}, 3)
	})
	t.Run("the older session has the newer token", func(t *testing.T) {
		c := start(t, true)
		c.entries[session.ID{2}].Tokens.Issued = time.Now()
		c.answers = map[string]string{"alice3": "invalid_grant"}
		c.ask(t, []byte{3, 2}, 2, 3)
		c.answers["alice2"] = "invalid_grant"
		c.ask(t, []byte{2})
	})
	t.Run("another node has got the token for the session", func(t *testing.T) {
		c := start(t, true)
		c.entries[session.ID{3}].confirmed = time.Now().Add(-time.Second)
		c.answers["alice3"] = "invalid_grant"
		c.ask(t, []byte{3}, 2, 3)
	})
	t.Run("a sign-in without a session", func(t *testing.T) {
		c := start(t, true)
		c.answers["alice3"], c.signingIn = "invalid_grant", true
		c.ask(t, []byte{3}, 2, 3)
		c.Discard(c.grant(t, "alice", 4))
		c.signingIn = false
		c.ask(t, []byte{3, 2}, 2, 3)
	})
}
