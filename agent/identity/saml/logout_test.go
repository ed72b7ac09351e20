// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

// parsed returns a request to the agent's address for logouts, whose form was parsed.
func parsed(query string) *http.Request {
	r := httptest.NewRequest("GET", "/saml-logout/fake", nil)
	r.URL.RawQuery = query
	_ = r.ParseForm() // a part of the query may be readable
	return r
}

// A logout request names the session that the sign-in had, or the user.
func TestReadLogout(t *testing.T) {
	idp, other := fakesaml.New(t), fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")
	d := fakesaml.NewAnswer("id-nonce").Document(t)
	idp.SignAssertion(t, d)
	signedIn, e := signIn(t, p, fakesaml.Form(t, d))
	if e != "" {
		t.Fatal(e)
	}
	valid := fakesaml.LogoutRequest("_1", "alice", "_7")
	query := idp.Redirect(t, "SAMLRequest", valid, "state")
	l, err := p.ReadLogout(parsed(query))
	if err != nil || l.ID != "_1" || len(l.Who) != 1 || l.Who[0] != (session.Match{Issuer: fakesaml.Issuer, Subject: "alice", SID: signedIn.SID}) {
		t.Errorf("%+v, %v", l, err)
	}
	l, err = p.ReadLogout(parsed(idp.Redirect(t, "SAMLRequest", fakesaml.LogoutRequest("_2", "alice", ""), "")))
	if err != nil || len(l.Who) != 1 || l.Who[0] != (session.Match{Issuer: fakesaml.Issuer, Subject: "alice"}) {
		t.Errorf("without a session: %+v, %v", l, err)
	}
	named := idp.Connect(t, func(c *saml.Config) { c.Attributes.Subject = "uid" }).ByName("fake")
	if l, err := named.ReadLogout(parsed(query)); err != nil || l.Who[0].Subject != "" || l.Who[0].SID != signedIn.SID {
		t.Errorf("the subject is an attribute: %+v, %v", l, err)
	}
	if l, err := named.ReadLogout(parsed(idp.Redirect(t, "SAMLRequest", fakesaml.LogoutRequest("_2", "alice", ""), ""))); err == nil {
		t.Errorf("the subject is an attribute, and the request names no session: %+v", l)
	}
	unsigned, _, _ := strings.Cut(query, "&SigAlg")
	for name, tc := range map[string]struct{ query, reason string }{
		"not signed":          {unsigned, "signature element not present"},
		"signed by another":   {other.Redirect(t, "SAMLRequest", valid, "state"), "verification error"},
		"another relay state": {strings.Replace(query, "RelayState=state", "RelayState=other", 1), "verification error"},
		"two messages":        {query + "&SAMLRequest=x", "expected one"},
		"wrong destination":   {idp.Redirect(t, "SAMLRequest", strings.Replace(valid, "agent.example", "other.example", 1), ""), "Destination"},
		"wrong issuer":        {idp.Redirect(t, "SAMLRequest", strings.Replace(valid, fakesaml.Issuer, "https://other.example", 1), ""), "issuer does not match"},
		"old":                 {idp.Redirect(t, "SAMLRequest", strings.Replace(valid, `IssueInstant="20`, `IssueInstant="19`, 1), ""), "expired"},
		"nobody":              {idp.Redirect(t, "SAMLRequest", fakesaml.LogoutRequest("_3", "", "_7"), ""), "NameID"},
		"bomb":                {idp.Redirect(t, "SAMLRequest", strings.Replace(valid, "alice", strings.Repeat(" ", 20<<20), 1), ""), "larger than"},
		"nothing":             {"", "expected one"},
	} {
		if l, err := p.ReadLogout(parsed(tc.query)); !refusedFor(err, tc.reason) {
			t.Errorf("%s: %v, %+v; want %q", name, err, l, tc.reason)
		}
	}
}

// The answer to a logout request is signed, and goes where the provider's metadata says.
func TestAnswerLogout(t *testing.T) {
	p := fakesaml.New(t).Connect(t).ByName("fake")
	for ended, status := range map[bool]string{true: "status:Success", false: "status:Responder"} {
		to, err := p.AnswerLogout("_1", "their state", ended)
		if err != nil || !strings.HasPrefix(to, fakesaml.SLO+"/answers?") {
			t.Fatalf("%s, %v", to, err)
		}
		message, q := messageIn(t, to)
		if !strings.Contains(message, `InResponseTo="_1"`) || !strings.Contains(message, status) || q.Get("RelayState") != "their state" || q.Get("Signature") == "" {
			t.Errorf("%s, %v", message, q)
		}
	}
}

// A sign-out that begins here names the user and the session as the provider did, and accepts only the provider's answer to it.
func TestLogoutURL(t *testing.T) {
	idp := fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")
	d := fakesaml.NewAnswer("id-nonce").Document(t)
	idp.SignAssertion(t, d)
	signedIn, e := signIn(t, p, fakesaml.Form(t, d))
	if e != "" {
		t.Fatal(e)
	}
	message, q := messageIn(t, p.LogoutURL(signedIn.Tokens.IDToken, "", "the.state"))
	for _, want := range []string{`ID="id-the.state"`, ">alice</saml:NameID>", "nameid-format:persistent", ">_7</samlp:SessionIndex>", `Destination="` + fakesaml.SLO + `"`} {
		if !strings.Contains(message, want) {
			t.Errorf("no %s in %s", want, message)
		}
	}
	if q.Get("RelayState") != "the.state" || q.Get("Signature") == "" {
		t.Errorf("%v", q)
	}
	answer := strings.NewReplacer("LogoutRequest", "LogoutResponse", `Version=`, `InResponseTo="id-the.state" Version=`, "<saml:NameID>alice</saml:NameID>",
		`<samlp:Status><samlp:StatusCode Value="urn:oasis:names:tc:SAML:2.0:status:Success"/></samlp:Status>`).Replace(fakesaml.LogoutRequest("_9", "alice", ""))
	if state, err := p.ReadLogoutAnswer(parsed(idp.Redirect(t, "SAMLResponse", answer, "the.state"))); err != nil || state != "the.state" {
		t.Errorf("%q, %v", state, err)
	}
	form := url.Values{"SAMLResponse": {idp.SignMessage(t, answer)}, "RelayState": {"the.state"}} // as Okta does
	posted := httptest.NewRequestWithContext(t.Context(), "POST", "/saml-logout/fake", strings.NewReader(form.Encode()))
	posted.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if err := posted.ParseForm(); err != nil {
		t.Fatal(err)
	}
	if state, err := p.ReadLogoutAnswer(posted); err != nil || state != "the.state" {
		t.Errorf("posted: %q, %v", state, err)
	}
	for name, query := range map[string]string{"another state": idp.Redirect(t, "SAMLResponse", answer, "other"), "not signed": url.Values{"SAMLResponse": {fakesaml.Deflate(answer)}, "RelayState": {"the.state"}}.Encode()} {
		if _, err := p.ReadLogoutAnswer(parsed(query)); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

// Nobody can sign out at a provider that has no page for it.
func TestNoLogoutPage(t *testing.T) {
	p := fakesaml.New(t).Connect(t, func(c *saml.Config) {
		c.Metadata = []byte(strings.ReplaceAll(string(c.Metadata), "SingleLogoutService", "OtherService"))
	}).ByName("fake")
	if _, err := p.AnswerLogout("_1", "", true); err == nil || p.LogoutURL([]byte("{}"), "", "s") != "" {
		t.Errorf("there is a page: %v", err)
	}
}
