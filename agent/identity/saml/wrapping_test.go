// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"testing"

	"github.com/beevik/etree"

	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

// wrappings are the known shapes of XML signature wrapping (Somorovsky et al., "On Breaking SAML"), numbered as in SAML Raider. Each keeps the
// signed original somewhere, and puts the attacker's name where a careless reader looks.
var wrappings = map[string]struct {
	whole bool // the provider has signed the whole answer, not the assertion
	wrap  func(d *etree.Document)
}{
	"XSW1: original answer in the signature": {true, func(d *etree.Document) {
		original := d.Root().Copy()
		original.RemoveChild(original.SelectElement("Signature"))
		forge(d.Root(), "_forged").SelectElement("Signature").AddChild(original)
	}},
	"XSW2: original answer before the signature": {true, func(d *etree.Document) {
		original := d.Root().Copy()
		original.RemoveChild(original.SelectElement("Signature"))
		forge(d.Root(), "_forged").InsertChildAt(d.Root().SelectElement("Signature").Index(), original)
	}},
	"XSW3: forged assertion before the original": {false, func(d *etree.Document) {
		original := d.Root().SelectElement("Assertion")
		d.Root().InsertChildAt(original.Index(), unsigned(original))
	}},
	"XSW4: original within the forged assertion": {false, func(d *etree.Document) {
		original := d.Root().SelectElement("Assertion")
		forged := unsigned(original)
		d.Root().RemoveChild(original)
		d.Root().AddChild(forged)
		forged.AddChild(original)
	}},
	"XSW5: forged assertion with the signature, original at the end": {false, func(d *etree.Document) {
		assertion := d.Root().SelectElement("Assertion")
		original := assertion.Copy()
		original.RemoveChild(original.SelectElement("Signature"))
		forge(assertion, "_forged")
		d.Root().AddChild(original)
	}},
	"XSW6: forged assertion with the signature, original in it": {false, func(d *etree.Document) {
		assertion := d.Root().SelectElement("Assertion")
		original := assertion.Copy()
		original.RemoveChild(original.SelectElement("Signature"))
		forge(assertion, "_forged").SelectElement("Signature").AddChild(original)
	}},
	"XSW7: forged assertion in extensions": {false, func(d *etree.Document) {
		original := d.Root().SelectElement("Assertion")
		extensions := etree.NewElement("samlp:Extensions")
		d.Root().InsertChildAt(original.Index(), extensions)
		extensions.AddChild(unsigned(original))
	}},
	"XSW8: original in an object of the signature": {false, func(d *etree.Document) {
		assertion := d.Root().SelectElement("Assertion")
		original := assertion.Copy()
		original.RemoveChild(original.SelectElement("Signature"))
		forge(assertion, "_forged").SelectElement("Signature").CreateElement("ds:Object").AddChild(original)
	}},
}

// Nobody sees the shape of an encrypted assertion before it is decrypted. Everybody can encrypt for the agent.
func TestEncryptedWrapping(t *testing.T) {
	idp := fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")
	for name, tc := range wrappings {
		if tc.whole {
			continue
		}
		for _, attack := range []bool{false, true} {
			d := fakesaml.NewAnswer("id-nonce").Document(t)
			idp.SignAssertion(t, d)
			if attack {
				tc.wrap(d)
			}
			for _, assertion := range d.Root().SelectElements("Assertion") {
				fakesaml.Encrypt(t, assertion)
			}
			s, e := signIn(t, p, fakesaml.Form(t, d))
			if !attack && e != "" || s.Identity.Subject != "alice" && s.Identity.Subject != "" {
				t.Errorf("%s, attack %v: %q, %+v", name, attack, e, s.Identity)
			}
		}
	}
}

// forge changes the user's name in an element, and the ID of the element.
func forge(e *etree.Element, id string) *etree.Element {
	e.CreateAttr("ID", id)
	e.FindElement(".//NameID").SetText("mallory")
	return e
}

// unsigned returns a forged copy of an assertion without its signature.
func unsigned(assertion *etree.Element) *etree.Element {
	forged := forge(assertion.Copy(), "_forged")
	forged.RemoveChild(forged.SelectElement("Signature"))
	return forged
}

// Wrapped signatures are refused twice: because of the shape of the document, and without that check because nothing unsigned is read.
func TestSignatureWrapping(t *testing.T) {
	idp := fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")
	for name, tc := range wrappings {
		d := fakesaml.NewAnswer("id-nonce").Document(t)
		if tc.whole {
			idp.SignResponse(t, d)
		} else {
			idp.SignAssertion(t, d)
		}
		if s, e := signIn(t, p, fakesaml.Form(t, d)); e != "" || s.Identity.Subject != "alice" {
			t.Fatalf("%s: before the attack: %q, %+v", name, e, s.Identity)
		}
		tc.wrap(d)
		if s, e := signIn(t, p, fakesaml.Form(t, d)); e != saml.Refused {
			t.Errorf("%s: %q, %+v", name, e, s.Identity)
		}
		document, err := d.WriteToBytes()
		if err != nil {
			t.Fatal(err)
		}
		if saml.CheckShape(document) == nil {
			t.Errorf("%s: the shape of the document is accepted", name)
		}
		if s, err := p.Verify(document, "id-nonce"); err == nil && s.Identity.Subject != "alice" {
			t.Errorf("%s: without the check of the shape: %+v", name, s.Identity)
		}
	}
}
