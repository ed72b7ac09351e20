// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"encoding/base64"
	"net/url"
	"testing"

	"github.com/beevik/etree"
	"github.com/crewjam/saml/xmlenc"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

// cbcAnswer returns a valid, unsigned answer whose signed assertion is encrypted with AES-CBC.
func cbcAnswer(t *testing.T, idp *fakesaml.Provider) *etree.Document {
	d := fakesaml.NewAnswer("id-nonce").Document(t)
	idp.SignAssertion(t, d)
	fakesaml.EncryptWith(t, d.FindElement("//Assertion"), xmlenc.AES128CBC)
	return d
}

// changed returns the form of an answer with another value of the element EncryptedData or EncryptedKey.
func changed(t *testing.T, d *etree.Document, element string, change func([]byte) []byte) url.Values {
	d = d.Copy()
	value := d.FindElement("//" + element + "/CipherData/CipherValue")
	b, err := base64.StdEncoding.DecodeString(value.Text())
	if err != nil {
		t.Fatal(err)
	}
	value.SetText(base64.StdEncoding.EncodeToString(change(b)))
	return fakesaml.Form(t, d)
}

func badPadding(b []byte) []byte { b[len(b)-17] ^= 0x80; return b }

func TestChangedCiphertextsFailAlike(t *testing.T) {
	idp := fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")
	for name, change := range map[string]func([]byte) []byte{
		"padding":     badPadding,
		"not XML":     func(b []byte) []byte { b[0] ^= 0x3c; return b },
		"another tag": func(b []byte) []byte { b[7] ^= 1; return b },
	} {
		form := changed(t, cbcAnswer(t, idp), "EncryptedData", change)
		if got := p.Receive(t.Context(), asked, form).Encode(); got != "error="+saml.Refused {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestEncryptedKeyGetsFewAttempts(t *testing.T) {
	idp := fakesaml.New(t)
	p, d := idp.Connect(t).ByName("fake"), cbcAnswer(t, idp)
	for range 10 {
		if _, err := p.SignIn(t.Context(), asked, fakesaml.Form(t, d)); err != nil {
			t.Fatalf("valid answers use up the attempts: %v", err)
		}
	}
	for i := range 6 {
		_, err := p.SignIn(t.Context(), asked, changed(t, d, "EncryptedData", badPadding))
		if err == nil || refusedFor(err, "same encrypted key") != (i >= 4) {
			t.Errorf("attempt %d: %v", i+1, err)
		}
	}
	padded := changed(t, d, "EncryptedKey", func(b []byte) []byte { return append([]byte{0}, b...) })
	if _, err := p.SignIn(t.Context(), asked, padded); !refusedFor(err, "same encrypted key") {
		t.Errorf("the same key with a leading zero: %v", err)
	}
	if _, err := p.SignIn(t.Context(), asked, fakesaml.Form(t, cbcAnswer(t, idp))); err != nil {
		t.Errorf("an answer with another key: %v", err)
	}
}

// Otherwise a stranger's own sign-in would tell whether a changed copy of somebody's answer is still valid.
func TestAnswerOfAnotherSignInIsNotChecked(t *testing.T) {
	idp := fakesaml.New(t)
	p, form := idp.Connect(t).ByName("fake"), fakesaml.Form(t, cbcAnswer(t, idp))
	if got := p.Receive(t.Context(), openid.AuthRequest{Nonce: "stranger"}, form); got.Has("code") {
		t.Errorf("the stranger gets %v", got)
	}
}
