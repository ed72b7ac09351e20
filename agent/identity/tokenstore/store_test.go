// SPDX-License-Identifier: Apache-2.0

package tokenstore

import (
	"bytes"
	"encoding/base64"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/counter"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

func TestRevoke(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	stop := r.run(t)
	put := func() (Grant, []byte) {
		refresh := []byte("refresh")
		g := Grant{Session: session.NewID(), Provider: r.providers.All()[0], Tokens: openid.Tokens{Refresh: refresh}}
		r.Put(g)
		return g, refresh
	}
	first, refresh := put()
	if g, ok := r.Take(first.Session); !ok || r.Revoke(t.Context(), g) != nil || r.provider.Revoked.Load() != 1 || refresh[0] != 0 {
		t.Errorf("%d revoked, token %q", r.provider.Revoked.Load(), refresh)
	}
	if _, ok := r.Take(first.Session); ok {
		t.Error("the grant can be taken twice")
	}
	// If the provider fails, the store tries again.
	r.provider.FailRevokes.Store(1)
	second, _ := put()
	if g, _ := r.Take(second.Session); r.Revoke(t.Context(), g) == nil {
		t.Error("no error although the provider has failed")
	}
	third, _ := put()
	r.RevokeSession(third.Session)
	kit.Eventually(t, "the revocations", func() bool { return r.provider.Revoked.Load() == 3 })

	_, refresh = put()
	stop()
	if refresh[0] != 0 || len(r.entries) != 0 {
		t.Error("tokens are left in memory after Run")
	}
}

func TestRevokeWithoutEndpoint(t *testing.T) {
	r := newRig(t, nil)
	r.provider.Discovery = func(doc object) { delete(doc, "revocation_endpoint") }
	g := Grant{Provider: r.provider.Connect(t), Tokens: openid.Tokens{Refresh: []byte("refresh")}}
	if err := r.Revoke(t.Context(), g); !errors.Is(err, openid.ErrCannotRevoke) || r.queued() != 0 {
		t.Errorf("%v, %d queued", err, r.queued())
	}
}

// A provider that does not answer does not delay the revocation of other providers' tokens, and gets only a few requests at the same time.
func TestRevokeWithASilentProvider(t *testing.T) {
	r, other := newRig(t, nil), fakeprovider.Start(t)
	hold := make(chan struct{})
	t.Cleanup(sync.OnceFunc(func() { close(hold) })) // before the servers are closed
	var requests, most atomic.Int64
	r.provider.OnRevoke = func() {
		if n := requests.Add(1); n > most.Load() {
			most.Store(n)
		}
		<-hold
		requests.Add(-1)
	}
	r.run(t)
	revoke := func(p *openid.Provider) {
		for range 4 * maxRevocations {
			r.RevokeLater(Grant{Provider: p, Tokens: openid.Tokens{Refresh: []byte("r")}})
		}
	}
	revoke(r.providers.All()[0])
	kit.Eventually(t, "the revocations", func() bool { return requests.Load() == maxRevocations })
	revoke(other.Connect(t))
	kit.Eventually(t, "the revocations", func() bool { return other.Revoked.Load() == 4*maxRevocations })
	if most.Load() != maxRevocations || r.provider.Revoked.Load() != 0 || r.queued() != 3*maxRevocations {
		t.Errorf("%d requests at the same time to the silent one, %d revoked there, %d left", most.Load(), r.provider.Revoked.Load(), r.queued())
	}
	for range 4 * maxRevocations {
		hold <- struct{}{}
	}
	kit.Eventually(t, "the revocations", func() bool { return r.provider.Revoked.Load() == 4*maxRevocations })
	kit.Eventually(t, "the queue", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.queues) == 0
	})
}

// After its provider was removed from the configuration, the tokens of a session go to nobody but that provider, and only to be revoked.
func TestProviderIsRemoved(t *testing.T) {
	r := newRig(t, func(http.ResponseWriter, *http.Request) { t.Error("a refresh token was sent") })
	removed, other := r.providers.All()[0], fakeprovider.Start(t)
	r.run(t)
	fakeprovider.Reconfigure(t, r.providers, func(c *openid.Config) { c.Issuer = other.URL })
	if ids := r.SessionsOf(removed); !slices.Equal(ids, []session.ID{{1}}) {
		t.Errorf("its sessions: %v", ids)
	}
	kit.Eventually(t, "the provider", r.providers.All()[0].Ready)
	if ids := r.SessionsOf(r.providers.All()[0]); len(ids) != 0 {
		t.Errorf("the provider that has its name now has the sessions %v", ids)
	}
	r.Revalidate(t.Context(), all)
	r.RevokeSession(session.ID{1})
	kit.Eventually(t, "the revocations", func() bool { return r.provider.Revoked.Load() == 2 })
	if other.Revoked.Load() != 0 {
		t.Error("tokens were sent to the other provider")
	}
}

// After a restart, stored tokens are dropped if their provider now has another issuer, client ID or name. Load returns the live sessions.
func TestProviderIsRemovedByARestart(t *testing.T) {
	for name, change := range map[string]func(*openid.Config){
		"issuer": func(c *openid.Config) { c.Issuer = "https://else.example" }, "client": func(c *openid.Config) { c.ClientID = "else" },
		"name": func(c *openid.Config) { c.Name = "else" },
	} {
		for _, live := range []bool{true, false} {
			r := newRig(t, nil)
			r.sessions.live = live
			fakeprovider.Reconfigure(t, r.providers, change)
			if orphaned := r.restart(t); len(r.entries) != 0 || r.queued() != 0 || len(r.disk.tokens) != 0 || (len(orphaned) == 1) != live {
				t.Errorf("another %s: orphaned %v, %d in memory, %d queued", name, orphaned, len(r.entries), r.queued())
			}
		}
	}
}

// A copy of the disk is useless without the key, which is elsewhere. Encrypted tokens are valid only for their own session.
func TestStolenDisk(t *testing.T) {
	r := newRig(t, nil)
	backup := maps.Clone(r.disk.tokens)
	encrypted := backup[session.ID{1}]
	for _, secret := range []string{"refresh-token-0", "access-token-0"} {
		if bytes.Contains(encrypted, []byte(secret)) || bytes.Contains(encrypted, []byte(base64.StdEncoding.EncodeToString([]byte(secret)))) { // as in JSON
			t.Errorf("%q is on the disk", secret)
		}
	}
	changed := slices.Clone(encrypted)
	changed[len(changed)/2] ^= 1
	key := make([]byte, KeySize) // of the rig
	for name, tc := range map[string]struct {
		key  []byte
		disk map[session.ID][]byte
		want int // grants that can be read
	}{
		"the key":              {key, maps.Clone(backup), 1},
		"another key":          {bytes.Repeat([]byte{1}, KeySize), maps.Clone(backup), 0},
		"of another session":   {key, map[session.ID][]byte{{2}: encrypted}, 0},
		"changed":              {key, map[session.ID][]byte{{1}: changed}, 0},
		"cut short":            {key, map[session.ID][]byte{{1}: encrypted[:len(encrypted)-1]}, 0},
		"shorter than a nonce": {key, map[session.ID][]byte{{1}: encrypted[:3]}, 0},
		"empty":                {key, map[session.ID][]byte{{1}: nil}, 0},
	} {
		c := r.config(t)
		c.Key, c.Disk = tc.key, &fakeDisk{tokens: tc.disk}
		c.Counts = &counter.Set{}
		s, err := New(c)
		if err != nil {
			t.Fatal(err)
		}
		_, err = s.Load()
		if lost := c.Counts.Of(EventTokensLost); err != nil || len(s.entries) != tc.want || lost != 1-tc.want || s.queued() != 0 || len(tc.disk) != tc.want {
			t.Errorf("%s: %v; %d read, %d lost, %d queued, %d left on the disk", name, err, len(s.entries), lost, s.queued(), len(tc.disk))
		}
	}
	c := r.config(t)
	c.Key = nil
	if _, err := New(c); err == nil {
		t.Error("a store without a key was created")
	}
}

// If a session ended while the agent was down, its tokens are revoked, and only then deleted from the disk.
func TestSessionEndedWhileTheAgentWasDown(t *testing.T) {
	r := newRig(t, nil)
	r.sessions.live = false
	for range 2 { // the first store stops before it revokes anything
		if r.restart(t); len(r.entries) != 0 || r.queued() != 1 || len(r.disk.tokens) != 1 {
			t.Fatalf("%d in memory, %d queued, %d on the disk", len(r.entries), r.queued(), len(r.disk.tokens))
		}
	}
	r.run(t)
	kit.Eventually(t, "an empty disk", r.disk.isEmpty)
	if n := r.provider.Revoked.Load(); n != 2 {
		t.Errorf("%d tokens revoked", n)
	}
}
