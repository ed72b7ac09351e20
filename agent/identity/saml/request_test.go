// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"compress/flate"
	"encoding/base64"
	"io"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

// messageIn returns the message in a URL of the binding HTTP-Redirect.
func messageIn(t *testing.T, link string) (message string, q url.Values) {
	t.Helper()
	u, err := url.Parse(link)
	if err != nil {
		t.Fatal(err)
	}
	q = u.Query()
	b, err := base64.StdEncoding.DecodeString(q.Get("SAMLRequest") + q.Get("SAMLResponse"))
	if err != nil {
		t.Fatal(err)
	}
	inflated, err := io.ReadAll(flate.NewReader(strings.NewReader(string(b))))
	if err != nil {
		t.Fatal(err)
	}
	return string(inflated), q
}

// What a service requires is in the request. The state has room for the tag of a node.
func TestAuthURL(t *testing.T) {
	p := fakesaml.New(t).Connect(t).ByName("fake")
	for name, tc := range map[string]struct {
		wanted     openid.Wanted
		has, lacks string
	}{
		"nothing":     {openid.Wanted{}, `ID="id-nonce"`, "ForceAuthn"},
		"context":     {openid.Wanted{ACR: []string{"urn:mfa", "urn:phr"}}, `<saml:AuthnContextClassRef>urn:phr</saml:AuthnContextClassRef>`, "ForceAuthn"},
		"prompt":      {openid.Wanted{Prompt: true}, `ForceAuthn="true"`, "RequestedAuthnContext"},
		"fresh":       {openid.Wanted{Fresh: true}, `ForceAuthn="true"`, "RequestedAuthnContext"},
		"maximum age": {openid.Wanted{MaxAge: time.Hour}, `ForceAuthn="true"`, "RequestedAuthnContext"},
	} {
		state := "0123456789abcdef." + strings.Repeat("x", 43)
		link, err := p.AuthURL(openid.AuthRequest{State: state, Nonce: "nonce", Wanted: tc.wanted})
		if err != nil || !strings.HasPrefix(link, fakesaml.SSO+"?") {
			t.Fatalf("%s: %s, %v", name, link, err)
		}
		message, q := messageIn(t, link)
		if !strings.Contains(message, tc.has) || strings.Contains(message, tc.lacks) {
			t.Errorf("%s: %s", name, message)
		}
		if q.Get("RelayState") != state || len(state) > 80 || q.Get("Signature") == "" {
			t.Errorf("%s: %v", name, q)
		}
	}
}
