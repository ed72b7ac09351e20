// SPDX-License-Identifier: Apache-2.0

package client

import (
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// A second sign-in overwrites the only key with which the user could sign out of the first session: the agent must end it.
func TestSignInEndsTheSessionThatItReplaces(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)
	var log lines
	agent.log = &log
	var keys []session.Key
	next := func() *Key {
		t.Helper()
		old, err := agent.Store.LoadKey()
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, session.KeyOf(old.Leaf))
		key, err := NewKey()
		if err != nil {
			t.Fatal(err)
		}
		if err := agent.keep(t.Context(), key, api.Session{ID: session.NewID(), State: api.StateLive}); err != nil {
			t.Fatal(err)
		}
		return key
	}
	same := next()
	if !slices.Equal(a.ended, keys) || log.String() != "" {
		t.Errorf("ended %v, want %v; %s", a.ended, keys, &log)
	}
	if err := agent.keep(t.Context(), same, a.session); err != nil || len(a.ended) != 1 {
		t.Errorf("a session of the same key takes over from the old one, which was ended: %v, %v", a.ended, err)
	}

	a.mu.Lock()
	a.broken = true
	a.mu.Unlock()
	last := next()
	said, id := log.String(), a.session.ID.Short()
	if !strings.Contains(said, "Couldn't terminate your previous session "+id+": the disk is full") ||
		!strings.Contains(said, "curfew kill "+id) {
		t.Errorf("the user is told %q", said)
	}
	if have, err := agent.Store.LoadKey(); err != nil || session.KeyOf(have.Leaf) != last.ID() {
		t.Errorf("the new key is not in the store: %v", err)
	}
}
