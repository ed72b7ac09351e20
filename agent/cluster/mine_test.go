// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"os"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
)

// A node asks the provider only about its own sessions.
func TestSessionsOfTheFirstReleaseNameTheirNode(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	identity, err := pki.Open(pki.Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	n := &Node{cfg: Config{Name: "gw-1", Identity: identity, Timebase: NewTimebase(identity.ID(), "boot", nil)}}
	for origin, want := range map[string]bool{identity.ID(): true, "gw-1": true, "gw-2": false} {
		if got := n.Mine(&session.Session{Origin: session.Origin{Node: origin}}); got != want {
			t.Errorf("session of %s: %v, want %v", origin, got, want)
		}
	}
}
