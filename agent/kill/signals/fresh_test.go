// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"strings"
	"testing"
	"time"
)

// freshAlice is the call of EndUntilFresh for alice.
var freshAlice = strings.Replace(askAlice, "ask", "fresh", 1)

// A user must authenticate after the event was issued, even if the event arrives hours later. This also holds if the SET has another
// event besides.
func TestFreshSinceTheEvent(t *testing.T) {
	g := newRig(t)
	r := g.receiver(func(t *Transmitter) { t.CredentialChange = WantsFresh })
	claims := g.claims(revoked, alice(), nil)
	claims["events"].(object)[caepTypes+"credential-change"] = object{}
	issued := time.Now().Add(-3 * time.Hour).Truncate(time.Second)
	claims["iat"] = issued.Unix()
	if err := r.take(t.Context(), g.sign(claims), "test"); err != nil {
		t.Fatal(err)
	}
	if did := strings.Join(g.sessions.taken(), ", "); did != freshAlice || !g.sessions.since.Equal(issued) {
		t.Errorf("%s since %v, want %v", did, g.sessions.since, issued)
	}
}
