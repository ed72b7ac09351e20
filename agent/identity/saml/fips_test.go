// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"crypto/fips140"
	"testing"

	"github.com/beevik/etree"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

// Anybody can encrypt for the agent, so SHA-1 in an encrypted key must not cause a panic.
func TestSignInUnderFIPSOnly(t *testing.T) {
	kit.UnderFIPSOnly(t, func() {
		idp := fakesaml.New(t)
		p := idp.Connect(t).ByName("fake")

		plain := fakesaml.NewAnswer("id-nonce").Document(t)
		idp.SignAssertion(t, plain)
		if _, err := p.SignIn(t.Context(), asked, fakesaml.Form(t, plain)); err != nil {
			t.Errorf("without encryption: %v", err)
		}

		var encrypted *etree.Document
		fips140.WithoutEnforcement(func() { encrypted = cbcAnswer(t, idp) })
		if _, err := p.SignIn(t.Context(), asked, fakesaml.Form(t, encrypted)); !refusedFor(err, "failed to decrypt") {
			t.Errorf("with SHA-1 in the encrypted key: %v", err)
		}
	})
}
