// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"bytes"
	"testing"

	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

func TestAddressFromEntraNeedsTrust(t *testing.T) {
	const issuer = "https://sts.windows.net/tenant/"

	for trusts, want := range map[bool]string{false: "", true: "a@example.com"} {
		idp := fakesaml.New(t)
		p := idp.Connect(t, func(c *saml.Config) {
			c.Issuer = issuer
			c.Metadata = bytes.Replace(c.Metadata, []byte(fakesaml.Issuer), []byte(issuer), 1)
			c.TrustUnverifiedEmail = trusts
		}).ByName("fake")

		answer := fakesaml.NewAnswer("id-nonce")
		answer.Issuer = issuer
		answer.AssertionIssuer = issuer
		answer.Attributes = fakesaml.Attribute("email", "a@example.com")
		d := answer.Document(t)
		idp.SignAssertion(t, d)

		s, refusal := signIn(t, p, fakesaml.Form(t, d))
		if s.Identity.Email != "a@example.com" || s.Identity.Verified().Email != want {
			t.Errorf("with trust %t: %q, %+v", trusts, refusal, s.Identity)
		}
	}
}
