// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"html"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/beevik/etree"
	dsig "github.com/russellhaering/goxmldsig"

	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/internal/report/page"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
	"github.com/curfew-proxy/curfew/test/kit/simplesaml"
)

// postOnly returns a change of the configuration: the metadata has only HTTP-POST, and further replacements.
func postOnly(replacements ...string) func(*saml.Config) {
	replacer := strings.NewReplacer(append(replacements, "HTTP-Redirect", "HTTP-POST")...)
	return func(c *saml.Config) { c.Metadata = []byte(replacer.Replace(string(c.Metadata))) }
}

// postedMessage returns the message that a browser posts for a target, after it has checked address and signature.
func postedMessage(t *testing.T, target, action, field string) *etree.Element {
	t.Helper()
	w := httptest.NewRecorder()
	page.Navigate(w, target)
	page := html.UnescapeString(w.Body.String())
	value := regexp.MustCompile(`name="` + field + `" value="([^"]+)"`).FindStringSubmatch(page)
	if value == nil || !strings.Contains(page, `action="`+action+`"`) ||
		!strings.Contains(page, `"RelayState" value="state"`) {
		t.Fatalf("no form with %s for %s:\n%s", field, action, page)
	}
	message, _ := base64.StdEncoding.DecodeString(value[1]) // the next step fails, too
	d := etree.NewDocument()
	if err := d.ReadFromBytes(message); err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(simplesaml.KeyPair())
	if err != nil {
		t.Fatal(err)
	}
	trusted := &dsig.MemoryX509CertificateStore{Roots: []*x509.Certificate{pair.Leaf}}
	signed, err := dsig.NewDefaultValidationContext(trusted).Validate(d.Root())
	if err != nil || signed.SelectAttrValue("Destination", "") != action {
		t.Fatalf("%v: %s", err, message)
	}
	return signed
}

func TestProviderWithOnlyPOST(t *testing.T) {
	p := fakesaml.New(t).Connect(t, postOnly()).ByName("fake")
	to, err := p.AuthURL(asked)
	if err != nil || postedMessage(t, to, fakesaml.SSO, "SAMLRequest").SelectAttrValue("ID", "") != "id-nonce" {
		t.Errorf("sign-in: %s, %v", to, err)
	}
	to = p.LogoutURL([]byte(`{"name_id":{"Value":"alice"}}`), "", "state")
	if postedMessage(t, to, fakesaml.SLO, "SAMLRequest").SelectAttrValue("ID", "") != "id-state" {
		t.Errorf("logout: %s", to)
	}
	to, err = p.AnswerLogout("_1", "state", true)
	answer := postedMessage(t, to, fakesaml.SLO+"/answers", "SAMLResponse")
	if err != nil || answer.SelectAttrValue("InResponseTo", "") != "_1" {
		t.Errorf("answer to a logout: %s, %v", to, err)
	}
}

func TestFormsGoOnlyToSafeAddresses(t *testing.T) {
	idp := fakesaml.New(t)
	for _, address := range []string{"http://idp.example/saml", "https://user@idp.example/saml"} {
		c := idp.Config()
		postOnly(fakesaml.SSO, address)(&c)
		if _, err := saml.NewProviders([]saml.Config{c}, nil); !refusedFor(err, "SingleSignOnService") {
			t.Errorf("sign-in at %s: %v", address, err)
		}
		p := idp.Connect(t, postOnly(fakesaml.SLO, address)).ByName("fake")
		if to, err := p.AnswerLogout("_1", "", true); err == nil || p.LogoutURL([]byte("{}"), "", "state") != "" {
			t.Errorf("logout at %s: %s", address, to)
		}
	}
}
