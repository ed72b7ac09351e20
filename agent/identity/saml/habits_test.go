// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"strings"
	"testing"

	"github.com/beevik/etree"

	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

// Released versions accept the messages in this file, so providers that send them must keep working. From 0.6.4 on,
// crewjam/saml refuses all of them.

const unspecifiedFormat = "urn:oasis:names:tc:SAML:1.1:nameid-format:unspecified"

func TestUnusualAnswersStayAccepted(t *testing.T) {
	idp := fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")

	for name, prepare := range map[string]func(*etree.Document){
		"condition OneTimeUse": func(d *etree.Document) {
			d.FindElement("//Conditions").CreateElement("saml:OneTimeUse")
			idp.SignAssertion(t, d)
		},
		"other format of the answer's issuer": func(d *etree.Document) {
			d.Root().SelectElement("Issuer").CreateAttr("Format", unspecifiedFormat)
			idp.SignAssertion(t, d)
		},
		"other format of the assertion's issuer": func(d *etree.Document) {
			d.FindElement("//Assertion/Issuer").CreateAttr("Format", unspecifiedFormat)
			idp.SignAssertion(t, d)
		},
		"signed answer without an issuer": func(d *etree.Document) {
			d.Root().RemoveChild(d.Root().SelectElement("Issuer"))
			idp.SignResponse(t, d)
		},
		"encrypted answer without an issuer": func(d *etree.Document) {
			d.Root().RemoveChild(d.Root().SelectElement("Issuer"))
			idp.SignAssertion(t, d)
			fakesaml.Encrypt(t, d.FindElement("//Assertion"))
		},
	} {
		d := fakesaml.NewAnswer("id-nonce").Document(t)
		prepare(d)

		s, err := p.SignIn(t.Context(), asked, fakesaml.Form(t, d))
		if err != nil || s.Identity.Subject != "alice" {
			t.Errorf("%s: %v, %+v", name, err, s.Identity)
		}
	}
}

func TestLogoutWithOtherIssuerFormatStaysAccepted(t *testing.T) {
	idp := fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")
	usual := fakesaml.LogoutRequest("_1", "alice", "_7")
	request := mustReplace(t, usual, "<saml:Issuer", `<saml:Issuer Format="`+unspecifiedFormat+`"`)

	if _, err := p.ReadLogout(parsed(idp.Redirect(t, "SAMLRequest", request, ""))); err != nil {
		t.Error(err)
	}
}

// The agent does not use the endpoint that lacks its index.
func TestMetadataWithoutIndexStaysAccepted(t *testing.T) {
	const endpoint = `<ArtifactResolutionService Binding="urn:oasis:names:tc:SAML:2.0:bindings:SOAP"
		Location="https://idp.example/artifacts"/>`

	idp := fakesaml.New(t)
	metadata := mustReplace(t, string(idp.Metadata()), "<SingleLogoutService", endpoint+"<SingleLogoutService")
	p := idp.Connect(t, func(c *saml.Config) { c.Metadata = []byte(metadata) }).ByName("fake")

	if _, err := p.AuthURL(asked); err != nil {
		t.Error(err)
	}
}

// mustReplace replaces the first occurrence of old. The test fails if there is none.
func mustReplace(t *testing.T, document, old, with string) string {
	t.Helper()
	if !strings.Contains(document, old) {
		t.Fatalf("%s is not in %s", old, document)
	}
	return strings.Replace(document, old, with, 1)
}
