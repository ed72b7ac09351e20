// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestOnlyVerifiedAddressesReachApplications(t *testing.T) {
	for unverified, want := range map[bool]string{false: "a@example.com", true: ""} {
		h := http.Header{}
		user := session.Identity{Email: "a@example.com", EmailUnverified: unverified}
		new(Application).addIdentity(h, &session.Session{Identity: user}, "")
		if have := h.Get("X-Curfew-Email"); have != want {
			t.Errorf("unverified %v: %q", unverified, have)
		}
	}
}
