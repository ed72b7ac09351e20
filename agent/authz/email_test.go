// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// An address that is not verified can keep its user out, but lets nobody in.
func TestUnverifiedAddress(t *testing.T) {
	user := session.Identity{Subject: "u", Email: "a@contractor.example", EmailUnverified: true, Groups: []string{"dba"}}
	for rule, allowed := range map[string]bool{
		`identity.email == "a@contractor.example"`:        false,
		`!identity.email.endsWith("@contractor.example")`: false,
		`"dba" in identity.groups`:                        true,
	} {
		set, err := newSet(map[string]Rule{"db": {Allow: rule}}, nil, time.Now)
		if err != nil {
			t.Fatal(err)
		}
		err = set.Authorize(session.Session{Identity: user}, "db", netip.AddrPort{})
		if (err == nil) != allowed || err != nil && !errors.Is(err, session.ErrUnverifiedEmail) {
			t.Errorf("%s: %v", rule, err)
		}
	}
}
