// SPDX-License-Identifier: Apache-2.0

package openid_test

import (
	"testing"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// bothAddresses returns the address for kills, and the one for rules and applications.
func bothAddresses(i session.Identity) string { return i.Email + "," + i.Verified().Email }

func TestEntraMustVouchForAnAddress(t *testing.T) {
	const (
		a, b    = `"email":"a@x"`, `"email":"b@x"`
		vouched = a + `,"xms_edov":true`
	)
	entra := func(c *openid.Config) { c.Profile = "entra" }
	trusting := func(c *openid.Config) {
		entra(c)
		c.TrustUnverifiedEmail = true
	}

	for name, c := range map[string]struct {
		change func(*openid.Config)
		steps  []step
	}{
		"no claim":           {entra, []step{{a, a, "a@x,"}, {none, a, "a@x,"}, {vouched, a, "a@x,a@x"}}},
		"false":              {entra, []step{{a + `,"xms_edov":false`, "", "a@x,"}}},
		"as a string":        {entra, []step{{a + `,"xms_edov":"1"`, "", "a@x,a@x"}}},
		"without an address": {entra, []step{{`"xms_edov":true`, a, "a@x,"}}},
		"withdrawn":          {entra, []step{{vouched, a, "a@x,a@x"}, {none, a, "a@x,a@x"}, {a, a, "a@x,"}}},
		"another address":    {entra, []step{{vouched, a, "a@x,a@x"}, {none, b, "b@x,"}}},
		"email_verified":     {entra, []step{{a + `,"email_verified":true`, "", "a@x,a@x"}}},
		"both claims":        {entra, []step{{vouched + `,"email_verified":false`, "", "a@x,"}}},
		"trusted":            {trusting, []step{{a, a, "a@x,a@x"}}},
		"another provider":   {func(*openid.Config) {}, []step{{a, a, "a@x,a@x"}}},
	} {
		t.Run(name, func(t *testing.T) {
			f := imitate(t, product{})
			walk(t, f, f.Connect(t, c.change), bothAddresses, c.steps)
		})
	}
}

// Machines' tokens have no profile.
func TestIssuerOfEntraMustVouchForAnAddress(t *testing.T) {
	for text, want := range map[string]string{
		`{"sub":"s","email":"a@x"}`:                 "a@x,",
		`{"sub":"s","email":"a@x","xms_edov":true}`: "a@x,a@x",
	} {
		claims, _ := jose.ParseClaims([]byte(text))
		user, err := openid.IdentityOf(claims, "https://login.microsoftonline.com/tenant/v2.0", "groups")
		if got := bothAddresses(user); err != nil || got != want {
			t.Errorf("%s: %q, %v", text, got, err)
		}
	}
}
