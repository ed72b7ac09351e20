// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestDefaultAllowsALoginThatItCannotTrack(t *testing.T) {
	r := newRig(t)
	r.Policies = func() map[string]Policy { // the Keeper refuses claims for both
		return map[string]Policy{"default": {Optional: true}, "explicit": {}}
	}
	alice := r.signIn("alice")
	r.signIn("bob")

	if err := r.connect(alice, "explicit"); err == nil {
		t.Error("the explicit setting allows an untracked login")
	}
	if err := r.connect(alice, "default"); err != nil {
		t.Fatalf("the default refuses a login: %v", err)
	}

	end := r.endFor(session.ReasonKilled)
	r.end(alice, end)
	if got := r.conclude("alice", end, r.clock.Boot()).Survivors.Unmarked; len(got) != 1 || got[0].Service != "default" {
		t.Errorf("her kill reports %+v", got)
	}
	if got := r.conclude("bob", end, r.clock.Boot()).Survivors.Unmarked; len(got) != 0 {
		t.Errorf("a colleague's kill reports %+v", got)
	}
}
