// SPDX-License-Identifier: Apache-2.0

package tokenstore

import (
	"fmt"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Without that time, the grace for a provider that does not answer would be over at once.
func TestTimeOfConfirmationOfEachRelease(t *testing.T) {
	s, err := New(Config{Key: make([]byte, KeySize)})
	if err != nil {
		t.Fatal(err)
	}
	id := session.ID{1}
	for _, field := range []string{"asked", "confirmed"} {
		g, err := s.decrypt(id, s.aead.Seal(nil, nil, fmt.Appendf(nil, `{%q: "2026-12-01T10:00:00Z"}`, field), id[:]))
		if err != nil || g.Confirmed.Year() != 2026 {
			t.Errorf("%s: %v, %v", field, g.Confirmed, err)
		}
	}
}
