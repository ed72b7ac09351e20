// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"strings"
	"testing"

	"github.com/beevik/etree"

	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

const unspecifiedFormat = "urn:oasis:names:tc:SAML:1.1:nameid-format:unspecified"

func TestOnlyKnownConditionsAreAccepted(t *testing.T) {
	idp := fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")

	for condition, want := range map[string]string{"saml:OneTimeUse": "", "saml:Condition": saml.Refused} {
		d := fakesaml.NewAnswer("id-nonce").Document(t)
		d.FindElement("//Conditions").CreateElement(condition)
		idp.SignAssertion(t, d)

		if _, refusal := signIn(t, p, fakesaml.Form(t, d)); refusal != want {
			t.Errorf("%s: the refusal is %q, want %q", condition, refusal, want)
		}
	}
}

// SAML 2.0 Profiles forbids these responses, in section 4.1.4.2.
func TestResponsesWithAnInvalidIssuerAreRefused(t *testing.T) {
	idp := fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")

	for name, prepare := range map[string]func(*etree.Document){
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

		if _, refusal := signIn(t, p, fakesaml.Form(t, d)); refusal != saml.Refused {
			t.Errorf("%s: the refusal is %q", name, refusal)
		}
	}
}

func TestLogoutWithAnotherIssuerFormatIsRefused(t *testing.T) {
	idp := fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")
	usual := fakesaml.LogoutRequest("_1", "alice", "_7")
	request := mustReplace(t, usual, "<saml:Issuer", `<saml:Issuer Format="`+unspecifiedFormat+`"`)

	_, err := p.ReadLogout(parsed(idp.Redirect(t, "SAMLRequest", request, "")))
	if err == nil || !strings.Contains(err.Error(), unspecifiedFormat) {
		t.Errorf("the error doesn't name the format: %v", err)
	}
}

// The agent does not use the endpoint that lacks its index.
func TestMetadataWithoutIndexStaysAccepted(t *testing.T) {
	const endpoint = `<ArtifactResolutionService Binding="urn:oasis:names:tc:SAML:2.0:bindings:SOAP"
		Location="https://idp.example/artifacts"/>
		<ArtifactResolutionService Binding="urn:oasis:names:tc:SAML:2.0:bindings:SOAP"
		Location="https://idp.example/more" index=""/>`

	idp := fakesaml.New(t)
	metadata := mustReplace(t, string(idp.Metadata()), "<SingleLogoutService", endpoint+"<SingleLogoutService")
	p := idp.Connect(t, func(c *saml.Config) { c.Metadata = []byte(metadata) }).ByName("fake")

	if _, err := p.AuthURL(asked); err != nil {
		t.Error(err)
	}
}

// In a federation's file, another entity could otherwise supply the keys of the configured issuer.
func TestOnlyThePlainEntityIDNamesAnEntity(t *testing.T) {
	idp := fakesaml.New(t)
	own := `entityID="` + fakesaml.Issuer + `"`

	for _, namespaces := range []string{`xmlns:x="urn:example"`, `xmlns:x="y" xmlns:y=""`} {
		other := mustReplace(t, string(idp.Metadata()), own, `entityID="https://other.example" `+namespaces+" x:"+own)
		if err := saml.CheckMetadata([]byte(other), fakesaml.Issuer); err == nil {
			t.Errorf("with %s, another entity counts as the issuer", namespaces)
		}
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
