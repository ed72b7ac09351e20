// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/identity/machine"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/demo/demoprovider"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
)

const (
	clientID        = "curfew"
	clientSecret    = "a secret with spaces, &, %, + and :"
	machineAudience = "https://agent.example/machines"
)

// All tests with a real provider share one, because it takes a second to start. Each has a server of its own.
func TestRealProvider(t *testing.T) {
	t.Parallel()
	tests := map[string]func(*testing.T, *server, *oidc.Provider){
		"sign in and out":             testSignInAndOut,
		"second sign-in":              testSecondSignIn,
		"user declines":               testUserDeclines,
		"one-time code":               testOneTimeCode,
		"link sent to a victim":       testLinkSentToVictim,
		"callback in another browser": testCallbackInAnotherBrowser,
		"code of another sign-in":     testCodeOfAnotherSignIn,
		"changed callback":            testChangedCallback,
		"device":                      testDevice,
		"device, declined":            testDeviceDeclined,
		"step-up":                     testStepUp,
		"stolen certificate":          testStolenCertificate,
		"stolen tokens":               testStolenTokens,
		"machine":                     testMachine,
		"web page":                    testWebPage,
	}
	servers, callbacks := map[string]*server{}, []string{}
	for name := range tests {
		servers[name] = listen(t)
		callbacks = append(callbacks, servers[name].url("/callback/corp"))
	}
	p := oidc.Start(t, oidc.Options{
		Clients: []oidc.Client{oidc.WebClient(clientID, clientSecret, callbacks...).WithDevice(),
			oidc.MachineClient("backup", clientSecret), oidc.MachineClient("other", clientSecret)},
		Users: map[string]oidc.Claims{"alice": {"name": "Alice A.", "email": "alice@example.com", "groups": []string{"dba", "staff"}}, "mallory": {}},
	})
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := servers[name]
			providers := fakeprovider.Connect(t, openid.Config{Name: "corp", Issuer: p.Issuer, ClientID: clientID,
				ClientSecret: clientSecret, RedirectURL: s.url("/callback/corp"), Device: true,
				Revalidation: openid.Revalidation{Every: time.Hour}})
			test(t, s.serve(t, newRig(t, providers, func(r *rig, _ *Config) {
				r.machines = []machine.Issuer{{Name: "jobs", Issuer: p.Issuer, Audience: machineAudience, Subjects: []string{"backup"}, MaxAge: time.Minute, GroupsClaim: "groups", AccessTokens: true}}
			})), p)
		})
	}
}

// signIn signs in with the real client and a browser, and returns the last page of the browser. The service may be empty.
func (s *server) signIn(t *testing.T, b *oidc.Browser, service string) (api.Session, oidc.Page, error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var browsing sync.WaitGroup
	var page oidc.Page
	config := client.LoginConfig{Agent: s.connect(t), Progress: io.Discard, OpenBrowser: func(url string) error {
		browsing.Go(func() {
			var err error
			if page, err = b.Walk(t.Context(), url, nil); err != nil {
				t.Errorf("browser: %v", err)
			}
			if err != nil || page.URL.Path != "/signed-in" {
				cancel() // otherwise the client waits for minutes
			}
		})
		return nil
	}}
	login := client.Login
	if service != "" {
		login = func(ctx context.Context, c client.LoginConfig) (api.Session, error) {
			return client.LoginForService(ctx, c, service)
		}
	}
	made, err := login(ctx, config)
	browsing.Wait()
	return made, page, err
}

func (s *server) browser(user string) *oidc.Browser { return oidc.NewBrowser(user, s.roots) }

func testSignInAndOut(t *testing.T, s *server, p *oidc.Provider) {
	made, page, err := s.signIn(t, s.browser("alice"), "")
	if err != nil {
		t.Fatal(err)
	}
	if code := page.URL.Query().Get("code"); code == "" || strings.Contains(page.Body, code) || !strings.Contains(page.Body, "You are signed in") {
		t.Errorf("the browser shows %s %q", page.URL, page.Body)
	}
	id := made.Identity
	if id.Issuer != p.Issuer || id.Subject != "alice" || id.Name != "Alice A." || id.Email != "alice@example.com" || !slices.Equal(id.Groups, []string{"dba", "staff"}) {
		t.Errorf("identity = %+v", id)
	}
	if made.State != api.StateLive || made.Left.Duration() <= 0 || made.Method != "browser" {
		t.Errorf("session = %+v", made)
	}
	c := s.connect(t)
	signedIn, err := c.SignedIn()
	if err != nil {
		t.Fatal(err)
	}
	if list, err := signedIn.Services(t.Context()); err != nil || len(list) != 1 || list[0].Name != "db" {
		t.Errorf("services = %v, %v", list, err)
	}
	if status, err := client.Status(t.Context(), c); err != nil || status.ID != made.ID || status.State != api.StateLive {
		t.Errorf("status = %+v, %v", status, err)
	}
	s.signOut(t, p, made)
}

// signOut checks that a sign-out leaves nothing that can be used: no session, no key on the client's disk, and no refresh token at the provider.
func (s *server) signOut(t *testing.T, p *oidc.Provider, made api.Session) {
	t.Helper()
	c, refresh := s.connect(t), string(s.tokensOf(t, made).Refresh)
	if active, err := p.Active(t.Context(), clientID, clientSecret, refresh); !active || err != nil {
		t.Errorf("refresh token before the sign-out: active %v, %v", active, err)
	}
	answer, err := client.Logout(t.Context(), c, false)
	if err != nil {
		t.Fatal(err)
	}
	if !answer.Revoked || answer.Session.Ended == nil || answer.Session.Ended.Reason != session.ReasonLogout {
		t.Errorf("signed out: %+v", answer)
	}
	if code, err := p.Refresh(t.Context(), clientID, clientSecret, refresh); code != "invalid_grant" {
		t.Errorf("refresh after the sign-out: %q, %v", code, err)
	}
	if _, err := os.Stat(c.Store.Path(client.KeyFile)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("key after the sign-out: %v", err)
	}
	status, err := client.Status(t.Context(), c)
	if err != nil || status.Ended == nil || status.Ended.Reason != session.ReasonLogout {
		t.Errorf("status after the sign-out = %+v, %v; want the reason", status, err)
	}
	var ended *client.EndedError
	if _, err := c.SignedIn(); !errors.As(err, &ended) || ended.Reason != session.ReasonLogout {
		t.Errorf("SignedIn after the sign-out: %v", err)
	}
}

// tokensOf returns a copy of the tokens of a session.
func (s *server) tokensOf(t *testing.T, made api.Session) openid.Tokens {
	t.Helper()
	store := s.Handler.cfg.Tokens
	g, ok := store.Take(made.ID)
	if !ok || len(g.Tokens.Refresh) == 0 {
		t.Fatal("the token store has no refresh token of the session")
	}
	defer store.Put(g)
	return g.Tokens.Clone()
}

// A second sign-in leaves nothing of the first one, whose key it overwrites.
func testSecondSignIn(t *testing.T, s *server, p *oidc.Provider) {
	made, _, err := s.signIn(t, s.browser("alice"), "")
	if err != nil {
		t.Fatal(err)
	}
	key, err := s.connect(t).Store.LoadKey()
	if err != nil {
		t.Fatal(err)
	}
	refresh := string(s.tokensOf(t, made).Refresh)
	if second, _, err := s.signIn(t, s.browser("alice"), ""); err != nil || second.Ended != nil {
		t.Fatalf("%+v, %v", second, err)
	}
	if first, err := s.sessions.Newest(session.KeyOf(key.Leaf)); err != nil || first.Ended == nil || first.Ended.Reason != session.ReasonSuperseded {
		t.Errorf("the first session: %+v, %v", first, err)
	}
	kit.Eventually(t, "the revocations", func() bool { // this server knows of no other session that could share the grant
		active, err := p.Active(t.Context(), clientID, clientSecret, refresh)
		return err == nil && !active
	})
}

func testUserDeclines(t *testing.T, s *server, _ *oidc.Provider) {
	_, page, err := s.signIn(t, s.browser(""), "")
	var e *api.Error
	if !errors.As(err, &e) || e.Code != api.CodeProviderFailed || !strings.Contains(e.Message, "access_denied") {
		t.Errorf("login: %v", err)
	}
	if !strings.Contains(page.Body, "Not signed in") || len(s.sessions.all()) != 0 || s.counts.Of(EventProviderRefused) != 1 {
		t.Errorf("the browser shows %s %q; %d sessions, counts %v", page.URL, page.Body, len(s.sessions.all()), s.counts)
	}
	if _, err := s.connect(t).SignedIn(); err == nil {
		t.Error("the client has stored a key")
	}
}

// atClient reports whether a URL is the client's redirect. Nobody listens there in the following tests, so the browser must stop before it.
func atClient(u *url.URL) bool { return u.Host == "127.0.0.1:9" }

func atCallback(u *url.URL) bool { return strings.HasPrefix(u.Path, "/callback") }

// walk opens a URL, and returns the page where the browser ends.
func (s *server) walk(t *testing.T, b *oidc.Browser, start string, stop func(*url.URL) bool) oidc.Page {
	t.Helper()
	page, err := b.Walk(t.Context(), start, stop)
	if err != nil {
		t.Fatal(err)
	}
	return page
}

// walkToClient opens a URL, and returns what the browser brings to the client.
func (s *server) walkToClient(t *testing.T, b *oidc.Browser, start string) url.Values {
	t.Helper()
	page := s.walk(t, b, start, atClient)
	if !atClient(page.URL) {
		t.Fatalf("the browser ends at %s: %d %s", page.URL, page.Status, page.Body)
	}
	return page.URL.Query()
}

// A one-time code is valid once, and only with the key that has started the sign-in. After an attempt with another key it is no longer valid.
func testOneTimeCode(t *testing.T, s *server, _ *oidc.Provider) {
	c, thief := newCaller(t, s), newCaller(t, s)
	q := s.walkToClient(t, s.browser("alice"), c.begin().URL)
	if q.Get("state") != loginRequest.State || len(q.Get("code")) != 43 {
		t.Errorf("the browser brings %v", q)
	}
	if status, code := c.complete(q.Get("code")); status != http.StatusCreated {
		t.Errorf("complete: %d %s", status, code)
	}
	if status, code := c.complete(q.Get("code")); code != api.CodeLoginInvalid {
		t.Errorf("a second time: %d %s", status, code)
	}
	stolen := s.walkToClient(t, s.browser("alice"), c.begin().URL).Get("code")
	for _, who := range []*caller{thief, c} {
		if status, code := who.complete(stolen); code != api.CodeLoginInvalid {
			t.Errorf("a stolen code: %d %s", status, code)
		}
	}
	if n := len(s.sessions.all()); n != 1 {
		t.Errorf("%d sessions", n)
	}
	kit.Eventually(t, "the revocations", func() bool { return s.counts.Of("tokens-revoked") == 1 })
}

// An attacker starts a sign-in with his own key, and makes the victim complete it. The victim's browser takes the code to the victim's own machine, so
// the attacker's key gets no session.
func testLinkSentToVictim(t *testing.T, s *server, _ *oidc.Provider) {
	attacker := newCaller(t, s)
	started := attacker.begin()
	if q := s.walkToClient(t, s.browser("alice"), started.URL); q.Get("code") == "" {
		t.Fatalf("the victim could not sign in: %v", q)
	}
	if status, code := attacker.call("GET", api.PathSession, nil, nil); code != api.CodeUnknownKey {
		t.Errorf("the attacker's session: %d %s", status, code)
	}
	if status, code := attacker.complete(strings.Repeat("A", 43)); code != api.CodeLoginInvalid {
		t.Errorf("the attacker guesses: %d %s", status, code)
	}
	if page := s.walk(t, s.browser("mallory"), started.URL, atClient); page.Status != http.StatusForbidden {
		t.Errorf("the attacker opens the link after the victim: %d", page.Status)
	}
	if len(s.sessions.all()) != 0 {
		t.Error("a session was created")
	}
}

// The attacker opens the link himself, and sends the victim the provider's page, or the provider's answer to a sign-in of his own. In the second case,
// the victim would work under the attacker's name.
func testCallbackInAnotherBrowser(t *testing.T, s *server, _ *oidc.Provider) {
	attacker := newCaller(t, s)
	atProvider := func(u *url.URL) bool { return strings.HasPrefix(u.Path, "/auth") }
	for _, stop := range []func(*url.URL) bool{atProvider, atCallback} {
		link := s.walk(t, s.browser("mallory"), attacker.begin().URL, stop).URL.String()
		if end := s.walk(t, s.browser("alice"), link, atClient); end.Status != http.StatusForbidden || !strings.Contains(end.Body, "another browser") || !atCallback(end.URL) {
			t.Errorf("the victim ends at %s: %d %q", end.URL, end.Status, end.Body)
		}
	}
	if s.counts.Of(EventBrowserRefused) != 2 || len(s.sessions.all()) != 0 {
		t.Errorf("counts %v, %d sessions", s.counts, len(s.sessions.all()))
	}
}

// The attacker has stolen the provider's code of a victim's sign-in, for example from a log, and uses it in his own. The provider compares the
// challenges (RFC 7636; RFC 9700, section 4.5).
func testCodeOfAnotherSignIn(t *testing.T, s *server, _ *oidc.Provider) {
	stolen := s.walk(t, s.browser("alice"), newCaller(t, s).begin().URL, atCallback)
	b := s.browser("mallory")
	own := s.walk(t, b, newCaller(t, s).begin().URL, atCallback)
	q := own.URL.Query()
	q.Set("code", stolen.URL.Query().Get("code"))
	own.URL.RawQuery = q.Encode()
	if q := s.walkToClient(t, b, own.URL.String()); q.Has("code") || !strings.Contains(q.Get("error_description"), "invalid_grant") {
		t.Errorf("the browser brings %v", q)
	}
	if s.counts.Of(EventTokenRefused) != 1 || len(s.sessions.all()) != 0 {
		t.Errorf("counts %v, %d sessions", s.counts, len(s.sessions.all()))
	}
}

func testChangedCallback(t *testing.T, s *server, _ *oidc.Provider) {
	b := s.browser("alice")
	page := s.walk(t, b, newCaller(t, s).begin().URL, atCallback)
	changed := func(change func(url.Values)) string {
		u, q := *page.URL, page.URL.Query()
		change(q)
		u.RawQuery = q.Encode()
		return u.String()
	}
	for name, change := range map[string]func(url.Values){
		"other state": func(q url.Values) { q.Set("state", strings.Repeat("x", 43)) },
		"no state":    func(q url.Values) { q.Del("state") },
		"two states":  func(q url.Values) { q.Add("state", "x") },
	} {
		if end := s.walk(t, b, changed(change), atClient); end.Status != http.StatusForbidden ||
			!strings.Contains(end.Body, "Try again") {
			t.Errorf("%s: %d %q", name, end.Status, end.Body)
		}
	}
	if q := s.walkToClient(t, b, page.URL.String()); q.Get("code") == "" {
		t.Errorf("the right callback after wrong ones: %v", q)
	}
	if end := s.walk(t, b, page.URL.String(), atClient); end.Status != http.StatusForbidden {
		t.Errorf("the callback a second time: %d", end.Status)
	}
	page = s.walk(t, b, newCaller(t, s).begin().URL, atCallback)
	if q := s.walkToClient(t, b, changed(func(q url.Values) { q.Set("iss", "https://evil.example") })); q.Get("error") != "token_refused" || q.Has("code") { // RFC 9207
		t.Errorf("another issuer: %v", q)
	}
}

var (
	shownAddress = regexp.MustCompile(`(?s)on any device:\s+(\S+)`)
	shownCode    = regexp.MustCompile(`enter the code\s+(\S+)`)
)

// signInWithCode signs in with the real client, while a user enters the code in a browser that does not trust the agent.
func (s *server) signInWithCode(t *testing.T, user string) (made api.Session, err error) {
	t.Helper()
	shown, out := io.Pipe()
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() {
		text := ""
		for buf, entered := make([]byte, 4096), false; ; {
			n, err := shown.Read(buf)
			if err != nil {
				return
			}
			text += string(buf[:n])
			address, code := shownAddress.FindStringSubmatch(text), shownCode.FindStringSubmatch(text)
			if entered || address == nil || code == nil {
				continue
			}
			entered = true
			b := oidc.NewBrowser(user, nil)
			b.Code = code[1]
			if page := s.walk(t, b, address[1], nil); user != "" && !strings.Contains(page.Body, "Sign-in Success") {
				t.Errorf("the browser ends at %v: %d %s", page.URL, page.Status, page.Body)
			}
		}
	})
	defer out.Close()
	return client.LoginDevice(t.Context(), client.LoginConfig{Agent: s.connect(t), Progress: out})
}

func testDevice(t *testing.T, s *server, p *oidc.Provider) {
	made, err := s.signInWithCode(t, "alice")
	if err != nil || made.Method != "device" || made.Identity.Subject != "alice" || made.Identity.Issuer != p.Issuer || !made.Identity.HasGroup("dba") {
		t.Fatalf("%+v, %v", made, err)
	}
	s.signOut(t, p, made)
}

func testDeviceDeclined(t *testing.T, s *server, _ *oidc.Provider) {
	_, err := s.signInWithCode(t, "")
	var e *api.Error
	if !errors.As(err, &e) || e.Code != api.CodeProviderFailed || !strings.Contains(e.Message, "declined") || len(s.sessions.all()) != 0 || s.counts.Of(EventProviderRefused) != 1 {
		t.Errorf("%v; counts %v", err, s.counts)
	}
}

// A user whom the provider would sign in without asking must enter the password again if the service requires a recent authentication.
func testStepUp(t *testing.T, s *server, _ *oidc.Provider) {
	s.services = []api.Service{{Name: "vault", Require: &api.Require{MaxAge: api.Seconds(time.Second)}},
		{Name: "safe", Require: &api.Require{ACR: []string{"urn:example:phr"}}}}
	b := s.browser("alice")
	first, _, err := s.signIn(t, b, "db")
	if err != nil || !first.Identity.AuthTime.IsZero() { // the provider sends auth_time only if it is requested
		t.Fatalf("%+v, %v", first, err)
	}
	if same, _, err := s.signIn(t, b, "db"); err != nil || same.ID != first.ID {
		t.Errorf("nothing is missing: session %v after %v, %v", same.ID, first.ID, err)
	}
	last, _, err := s.signIn(t, b, "vault") // with prompt=login, because auth_time is not known
	if err != nil || last.ID == first.ID || last.Identity.AuthTime.IsZero() || b.Passwords != 2 {
		t.Fatalf("%+v, %v; the password was entered %d times", last, err, b.Passwords)
	}
	for time.Since(last.Identity.AuthTime) < 2100*time.Millisecond { // the provider counts whole seconds
		time.Sleep(50 * time.Millisecond)
	}
	last, _, err = s.signIn(t, b, "vault") // with max_age alone, because the agent allows a minute more
	if err != nil || b.Passwords != 3 {
		t.Errorf("%+v, %v; the password was entered %d times", last, err, b.Passwords)
	}
	var e *api.Error
	if _, _, err := s.signIn(t, b, "safe"); !errors.As(err, &e) || !strings.Contains(e.Message, "not the way safe requires: acr is") || s.counts.Of(EventStepUpRefused) != 1 {
		t.Errorf("a provider without this acr: %v", err)
	}
	if _, _, err := s.signIn(t, b, "cache"); !errors.As(err, &e) || e.Code != api.CodeNotFound {
		t.Errorf("a service that alice may not use: %v", err)
	}
	if now, err := client.Status(t.Context(), s.connect(t)); err != nil || now.ID != last.ID || now.Ended != nil {
		t.Errorf("the session after refusals: %+v, %v", now, err)
	}
}

// signedIn returns a caller with a session of alice.
func signedIn(t *testing.T, s *server) (*caller, api.Session) {
	t.Helper()
	c := newCaller(t, s)
	var made api.Session
	code := s.walkToClient(t, s.browser("alice"), c.begin().URL).Get("code")
	if status, e := c.call("POST", api.PathLoginComplete, api.LoginComplete{Code: code}, &made); status != http.StatusCreated {
		t.Fatalf("complete: %d %s", status, e)
	}
	return c, made
}

// A certificate is public, and proves nothing without its key.
func testStolenCertificate(t *testing.T, s *server, _ *oidc.Provider) {
	victim, made := signedIn(t, s)
	thief := newCaller(t, s)
	thief.cert.Certificate, thief.cert.Leaf = victim.cert.Certificate, victim.cert.Leaf
	for _, path := range []string{api.PathSession, api.PathServices} {
		if resp, err := thief.send("GET", path, "", nil); err == nil {
			t.Errorf("%s with the certificate alone: %s", path, resp.Status)
		} else if !strings.Contains(err.Error(), "remote error: tls") { // from the agent
			t.Errorf("%s with the certificate alone: %v", path, err)
		}
	}
	leaf, err := x509.ParseCertificate(victim.cert.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	leaf.PublicKey = nil // otherwise CreateCertificate refuses the other key
	own := newCaller(t, s)
	copied, err := x509.CreateCertificate(rand.Reader, leaf, leaf, own.cert.PrivateKey.(crypto.Signer).Public(), own.cert.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	own.cert.Certificate, own.cert.Leaf = [][]byte{copied}, nil
	if status, code := own.call("GET", api.PathSession, nil, nil); code != api.CodeUnknownKey {
		t.Errorf("a copy of the certificate with another key: %d %s", status, code)
	}
	var seen api.Session
	if status, code := victim.call("GET", api.PathSession, nil, &seen); code != "" || seen.ID != made.ID {
		t.Errorf("the owner: %d %s", status, code)
	}
}

// The provider's tokens of a session are useless at the sign-in API, however they are presented.
func testStolenTokens(t *testing.T, s *server, _ *oidc.Provider) {
	_, made := signedIn(t, s)
	tokens := s.tokensOf(t, made)
	thief, keyless := newCaller(t, s), &caller{t: t, server: s}
	for name, token := range map[string]string{"access token": string(tokens.Access), "ID token": string(tokens.IDToken), "refresh token": string(tokens.Refresh),
		"ID of the session": made.ID.String()} {
		if status, code := thief.complete(token); token == "" || code != api.CodeLoginInvalid {
			t.Errorf("%s as a one-time code: %d %s", name, status, code)
		}
		if status, _ := thief.call("POST", api.PathLoginToken, api.LoginToken{Token: token}, nil); status < 400 {
			t.Errorf("%s as a machine token: %d", name, status)
		}
		for how, header := range map[string]http.Header{"bearer": {"Authorization": {"Bearer " + token}}, "DPoP": {"Authorization": {"DPoP " + token}},
			"cookie": {"Cookie": {"__Host-curfew-browser-x=" + token + "; session=" + token}}} {
			for who, want := range map[*caller]int{keyless: http.StatusUnauthorized, thief: http.StatusNotFound} {
				if resp, err := who.send("GET", api.PathSession, "", header); err != nil || resp.StatusCode != want {
					t.Errorf("%s as %s: %+v, %v; want %d", name, how, resp, err, want)
				}
			}
		}
	}
	if n := len(s.sessions.all()); n != 1 {
		t.Errorf("%d sessions", n)
	}
}

// A browser that opens a page of the agent signs in, comes back to the page, and has a session of its own.
func testWebPage(t *testing.T, s *server, _ *oidc.Provider) {
	const path = "/admin/"
	atPage := func(u *url.URL) bool { return u.Path == path }
	b := s.browser("alice")
	if page := s.walk(t, b, s.url(SignInPath(path)), atPage); !atPage(page.URL) || page.URL.RawQuery != "" {
		t.Fatalf("the browser ends at %s: %d %s", page.URL, page.Status, page.Body)
	}
	if page := s.walk(t, b, s.url(api.PathSession), nil); page.Status != http.StatusOK || !strings.Contains(page.Body, `"alice"`) {
		t.Errorf("the session of the browser: %d %s", page.Status, page.Body)
	}
	if page := s.walk(t, s.browser("mallory"), s.url(api.PathSession), nil); page.Status != http.StatusUnauthorized {
		t.Errorf("the session of another browser: %d %s", page.Status, page.Body)
	}
	if page := s.walk(t, b, s.url(SignInPath("//example.com/")), atPage); !atPage(page.URL) || page.URL.Host != s.addr.String() {
		t.Errorf("a link to another host leads to %s", page.URL)
	}
	if page := s.walk(t, s.browser(""), s.url(SignInPath(path)), atPage); page.Status != http.StatusForbidden || !strings.Contains(page.Body, "did not sign you in") {
		t.Errorf("a user who declines: %d %s %s", page.Status, page.URL, page.Body)
	}
}

// A machine signs in with the access token for its client credentials. The agent finds the provider's keys through discovery.
func testMachine(t *testing.T, s *server, p *oidc.Provider) {
	for name, tc := range map[string]struct{ client, audience, code string }{
		"good":             {"backup", machineAudience, ""},
		"another audience": {"backup", "https://other.example/", api.CodeTokenRefused},
		"another client":   {"other", machineAudience, api.CodeForbidden},
	} {
		token, err := p.MachineToken(t.Context(), tc.client, clientSecret, tc.audience)
		if err != nil {
			t.Fatal(err)
		}
		var made api.Session
		if status, code := newCaller(t, s).call("POST", api.PathLoginToken, api.LoginToken{Token: token}, &made); code != tc.code || code == "" && (made.Identity.Subject != "backup" || made.Identity.Issuer != p.Issuer) {
			t.Errorf("%s: %d %s %+v", name, status, code, made)
		}
	}
}

// The provider of the demo must work with the agent, too.
func TestDemoProvider(t *testing.T) {
	s := listen(t)
	p, err := demoprovider.Listen(demoprovider.Config{ClientID: clientID, ClientSecret: clientSecret, RedirectURL: s.url("/callback/demo"),
		Users: []demoprovider.User{{Name: "alice", Full: "Alice A.", Groups: []string{"dba"}}}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = p.Run(ctx) })
	t.Cleanup(func() { cancel(); running.Wait() })
	s.serve(t, newRig(t, fakeprovider.Connect(t, openid.Config{Name: "demo", Issuer: p.Issuer(), ClientID: clientID, ClientSecret: clientSecret,
		RedirectURL: s.url("/callback/demo"), Scopes: []string{"profile", "email", "offline_access"}})))
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	web := &http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: s.roots}}}
	defer web.CloseIdleConnections()
	done := make(chan error, 1)
	open := func(url string) error {
		go func() { done <- p.SignIn(ctx, web, url, "alice") }()
		return nil
	}
	c := s.connect(t)
	made, err := client.Login(t.Context(), client.LoginConfig{Agent: c, OpenBrowser: open, Progress: io.Discard})
	if err != nil || made.Identity.Name != "Alice A." || !made.Identity.HasGroup("dba") {
		t.Fatalf("login: %+v, %v", made, err)
	}
	if err := <-done; err != nil {
		t.Errorf("browser: %v", err)
	}
	if answer, err := client.Logout(t.Context(), c, false); err != nil || !answer.Revoked {
		t.Errorf("logout: %+v, %v", answer, err)
	}
}
