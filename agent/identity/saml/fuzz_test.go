// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"log/slog"
	"maps"
	"slices"
	"testing"

	"github.com/beevik/etree"

	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

// edit replaces some bytes of a message. Fuzzers change signed messages so, because each process of theirs has keys of its own.
func edit(message []byte, at uint16, remove uint8, insert []byte) []byte {
	from := int(at) % (len(message) + 1)
	to := min(from+int(remove), len(message))
	return slices.Concat(message[:from], insert, message[to:])
}

// No change of a signed answer, whole or wrapped, makes another user of it.
func FuzzAnswer(f *testing.F) {
	idp := fakesaml.New(f)
	p := idp.Connect(f).ByName("fake")
	names := slices.Sorted(maps.Keys(wrappings))
	for i := range names {
		f.Add(uint8(i), true, uint16(0), uint8(0), []byte(nil))
		f.Add(uint8(i), false, uint16(1500), uint8(5), []byte("<!---->"))
	}
	f.Fuzz(func(t *testing.T, which uint8, wrap bool, at uint16, remove uint8, insert []byte) {
		attack := wrappings[names[int(which)%len(names)]]
		d := fakesaml.NewAnswer("id-nonce").Document(t)
		if attack.whole {
			idp.SignResponse(t, d)
		} else {
			idp.SignAssertion(t, d)
		}
		if wrap {
			attack.wrap(d)
		}
		document, err := d.WriteToBytes()
		if err != nil {
			t.Fatal(err)
		}
		document = edit(document, at, remove, insert)
		if s, e := signIn(t, p, fakesaml.FormOf(document)); e == "" && s.Identity.Subject != "alice" {
			t.Errorf("%+v", s.Identity)
		}
		if s, err := p.Verify(document, "id-nonce"); err == nil && s.Identity.Subject != "alice" {
			t.Errorf("without the check of the shape: %+v", s.Identity)
		}
	})
}

// No XML that a stranger adds to a signed assertion, and then encrypts, makes another user of it.
func FuzzEncryptedAnswer(f *testing.F) {
	idp := fakesaml.New(f)
	p := idp.Connect(f).ByName("fake")
	f.Add(uint8(0), "")
	f.Add(uint8(3), "<!---->.evil")
	f.Add(uint8(6), "<saml:Subject><saml:NameID>mallory</saml:NameID></saml:Subject>")
	f.Fuzz(func(t *testing.T, where uint8, insert string) {
		added := etree.NewDocument()
		if added.ReadFromString(insert) != nil {
			return
		}
		d := fakesaml.NewAnswer("id-nonce").Document(t)
		idp.SignAssertion(t, d)
		assertion := d.FindElement("//Assertion")
		elements := append(assertion.FindElements(".//*"), assertion)
		for _, token := range slices.Clone(added.Child) {
			elements[int(where)%len(elements)].AddChild(token)
		}
		fakesaml.Encrypt(t, assertion)
		if s, err := p.SignIn(t.Context(), asked, fakesaml.Form(t, d)); err == nil && s.Identity.Subject != "alice" {
			t.Errorf("%+v", s.Identity)
		}
	})
}

// No change of a signed logout request ends the session of another user.
func FuzzLogout(f *testing.F) {
	idp := fakesaml.New(f)
	p := idp.Connect(f).ByName("fake")
	f.Add(uint16(20), uint8(1), []byte("x"))
	f.Add(uint16(0), uint8(0), []byte("SAMLRequest="+fakesaml.Deflate(fakesaml.LogoutRequest("_2", "bob", "_7"))+"&"))
	f.Fuzz(func(t *testing.T, at uint16, remove uint8, insert []byte) {
		query := idp.Redirect(t, "SAMLRequest", fakesaml.LogoutRequest("_1", "alice", "_7"), "state")
		hers, err := p.ReadLogout(parsed(query))
		if err != nil {
			t.Fatal(err)
		}
		if l, err := p.ReadLogout(parsed(string(edit([]byte(query), at, remove, insert)))); err == nil && (len(l.Who) != 1 || l.Who[0] != hers.Who[0]) {
			t.Errorf("%+v", l)
		}
	})
}

// Metadata of any kind is used or refused.
func FuzzMetadata(f *testing.F) {
	c := fakesaml.New(f).Config()
	f.Add(uint16(0), uint8(0), []byte(nil))
	f.Add(uint16(100), uint8(9), []byte("<EntityDescriptor/>"))
	f.Fuzz(func(_ *testing.T, at uint16, remove uint8, insert []byte) {
		changed := c
		changed.Metadata = edit(c.Metadata, at, remove, insert)
		_, _ = saml.NewProviders([]saml.Config{changed}, slog.New(slog.DiscardHandler)) // must not panic
	})
}
