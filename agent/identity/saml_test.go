// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"bytes"
	"compress/flate"
	"context"
	"encoding/base64"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
	"github.com/curfew-proxy/curfew/test/kit/simplesaml"
)

// connectSAML returns the client of a SAML provider for the server.
func (s *server) connectSAML(t *testing.T, p *simplesaml.Provider) *saml.Provider {
	t.Helper()
	registered := simplesaml.Registration(s.url(""), "corp")
	certificate, key := simplesaml.KeyPair()
	list, err := saml.NewProviders([]saml.Config{{Name: "corp", Issuer: p.Issuer, MetadataURL: p.Issuer, EntityID: registered.EntityID, RedirectURL: registered.RedirectURL,
		LogoutURL: registered.LogoutURL, Certificate: certificate, Key: key}}, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = list.Run(ctx) }) // it returns nil
	t.Cleanup(func() { cancel(); running.Wait() })
	return list.ByName("corp")
}

// A real SAML provider signs a user in, through the same pages as an OpenID provider.
func TestRealSAMLProvider(t *testing.T) {
	kit.Extra(t)
	t.Parallel()
	s := listen(t)
	p := simplesaml.Start(t, simplesaml.Options{Agents: []simplesaml.Agent{simplesaml.Registration(s.url(""), "corp")},
		Users: map[string]simplesaml.Attributes{"alice": {"displayName": {"Alice A."}, "mail": {"alice@example.com"}, "groups": {"dba", "staff"}}}})
	s.serve(t, newRig(t, noProviders(t), func(_ *rig, c *Config) {
		provider := s.connectSAML(t, p)
		c.Providers = func() []Provider { return []Provider{provider} }
	}))
	made, page, err := s.signIn(t, s.browser("alice"), "")
	if err != nil {
		t.Fatalf("%v; the browser shows %s %s", err, page.URL, page.Body)
	}
	id := made.Identity
	if id.Issuer != p.Issuer || id.Subject != "alice" || id.Name != "Alice A." || id.Email != "alice@example.com" || !slices.Equal(id.Groups, []string{"dba", "staff"}) {
		t.Errorf("identity = %+v", id)
	}
	if created := s.sessions.all()[0]; created.SID == "" || created.NotAfter.IsZero() {
		t.Errorf("the session does not know the provider's: %+v", created)
	}
	p.Rotate(t)
	if _, page, err := s.signIn(t, s.browser("alice"), ""); err != nil {
		t.Errorf("after a change of the provider's key: %v; the browser shows %s %s", err, page.URL, page.Body)
	}
	begun := p.URL + "/saml2/idp/SSOService.php?" + url.Values{"spentityid": {s.url("/saml/corp")}}.Encode()
	if page, err := s.browser("alice").Walk(t.Context(), begun, nil); err != nil || page.Status != http.StatusForbidden || !strings.Contains(page.Body, "started at the identity provider") {
		t.Errorf("a sign-in that begins at the provider: %v, %+v", err, page)
	}
}

// samlSignIn is a sign-in that waits for the answer of a SAML provider.
type samlSignIn struct {
	*rig
	state, request string     // the link to the provider has both
	answer         url.Values // valid, and not posted yet
}

// The cookies of two browsers. A samlSignIn begins in the first one.
var firstBrowser, secondBrowser = strings.Repeat("a", 43), strings.Repeat("b", 43)

func beginSAML(t *testing.T) *samlSignIn {
	t.Helper()
	idp := fakesaml.New(t)
	provider := idp.Connect(t).ByName("fake")
	s := &samlSignIn{rig: newRig(t, noProviders(t), func(_ *rig, c *Config) { c.Providers = func() []Provider { return []Provider{provider} } })}
	started, err := s.begin(alice, netip.MustParseAddr("192.0.2.1"), loginRequest, requirement{})
	if err != nil {
		t.Fatal(err)
	}
	asked := queryOf(t, s.get(t, strings.TrimPrefix(started.URL, "https://agent.example"), firstBrowser).Header().Get("Location"))
	s.state, s.request = asked.Get("RelayState"), requestOf(t, asked.Get("SAMLRequest"))
	d := fakesaml.NewAnswer(s.request).Document(t)
	idp.SignAssertion(t, d)
	s.answer = fakesaml.Form(t, d)
	return s
}

// post posts the answer with a state, as a page of the provider does: without cookies.
func (s *samlSignIn) post(t *testing.T, state string) *httptest.ResponseRecorder {
	s.answer.Set("RelayState", state)
	req := httptest.NewRequestWithContext(t.Context(), "POST", "https://agent.example/callback/fake", strings.NewReader(s.answer.Encode()))
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Origin", "https://idp.example")
	req.Header.Set("Sec-Fetch-Site", "cross-site")
	if tag := NodeTagOf(req); state == "node.secret" && tag != "node" {
		t.Errorf("the tag of the node is %q", tag)
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, req)
	return w
}

func (s *samlSignIn) get(t *testing.T, path, browser string) *httptest.ResponseRecorder {
	req := httptest.NewRequestWithContext(t.Context(), "GET", "https://agent.example"+path, nil)
	req.AddCookie(&http.Cookie{Name: "__Host-curfew-browser-x", Value: browser})
	w := httptest.NewRecorder()
	s.ServeHTTP(w, req)
	return w
}

// An answer counts once, and only in the browser where the sign-in began.
func TestPostedAnswer(t *testing.T) {
	s := beginSAML(t)
	if w := s.post(t, ""); w.Code != 403 || !strings.Contains(w.Body.String(), "started at the identity provider") {
		t.Errorf("without a state: %d %s", w.Code, w.Body)
	}
	if w := s.post(t, "node.secret"); w.Code != 403 {
		t.Errorf("another state: %d", w.Code)
	}
	to := s.post(t, s.state).Header().Get("Location")
	if w := s.get(t, to, secondBrowser); w.Code != 403 {
		t.Errorf("another browser: %d", w.Code)
	}
	if w := s.get(t, to, firstBrowser); w.Code != 303 || queryOf(t, w.Header().Get("Location")).Get("code") == "" {
		t.Errorf("the same browser: %d, %v", w.Code, w.Header())
	}
	if w := s.post(t, s.state); w.Code != 403 {
		t.Errorf("the same answer again: %d", w.Code)
	}
}

// A valid answer gets no code with the state of another sign-in: that would tell a stranger that it is valid.
func TestAnswerIsBoundToItsSignIn(t *testing.T) {
	s := beginSAML(t)
	started, err := s.begin(session.Key{9}, netip.MustParseAddr("192.0.2.2"), loginRequest, requirement{})
	if err != nil {
		t.Fatal(err)
	}
	opened := s.get(t, strings.TrimPrefix(started.URL, "https://agent.example"), secondBrowser)
	state := queryOf(t, opened.Header().Get("Location")).Get("RelayState")
	if q := queryOf(t, s.post(t, state).Header().Get("Location")); q.Has("code") || q.Get("error") != saml.Refused {
		t.Errorf("the stranger gets %v", q)
	}
}

// An attacker begins a sign-in, and sends the link to the provider to a victim. The victim's browser posts a valid answer. The attacker has
// the cookie, the state and the ID of the request, and must not get the victim's session with them.
func TestAttackerCannotCollectAnswerOfVictim(t *testing.T) {
	s := beginSAML(t)
	if w := s.get(t, s.post(t, s.state).Header().Get("Location"), secondBrowser); w.Code != 403 {
		t.Errorf("the victim's browser: %d", w.Code)
	}
	w := s.get(t, "/callback/fake?"+url.Values{"state": {s.state}, "code": {s.request}}.Encode(), firstBrowser)
	if q := queryOf(t, w.Header().Get("Location")); q.Has("code") || q.Get("error") != refusedToken {
		t.Errorf("the attacker's client gets %v", q)
	}
}

var requestID = regexp.MustCompile(` ID="([^"]+)"`)

// requestOf returns the ID of a request in a URL.
func requestOf(t *testing.T, message string) string {
	t.Helper()
	b, err := base64.StdEncoding.DecodeString(message)
	if err != nil {
		t.Fatal(err)
	}
	request, err := io.ReadAll(flate.NewReader(bytes.NewReader(b)))
	if err != nil {
		t.Fatal(err)
	}
	return requestID.FindStringSubmatch(string(request))[1]
}
