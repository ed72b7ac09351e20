// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/identity/machine"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/registry"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

func TestAPIRefuses(t *testing.T) {
	s := listen(t).serve(t, newRig(t, noProviders(t)))
	keyed, keyless := newCaller(t, s), &caller{t: t, server: s}
	const json = "application/json"
	for _, tc := range []struct {
		name         string
		caller       *caller
		method, path string
		contentType  string
		body         string
		status       int
		code         string
	}{
		{"no certificate", keyless, "POST", api.PathLogin, json, "{}", 401, api.CodeNoCertificate},
		{"no certificate for the session", keyless, "GET", api.PathSession, "", "", 401, api.CodeNoCertificate},
		{"unknown key", keyed, "GET", api.PathSession, "", "", 404, api.CodeUnknownKey},
		{"unknown key signs out", keyed, "DELETE", api.PathSession, "", "", 404, api.CodeUnknownKey},
		{"unknown key wants services", keyed, "GET", api.PathServices, "", "", 404, api.CodeUnknownKey},
		{"unknown key signs in for a service", keyed, "POST", api.PathLogin, json, `{"redirect":"http://127.0.0.1:1/","state":"12345678","service":"db"}`, 404, api.CodeUnknownKey},
		{"method", keyed, "PUT", api.PathSession, "", "", 405, api.CodeMethod},
		{"method of login", keyed, "GET", api.PathLogin, "", "", 405, api.CodeMethod},
		{"path", keyed, "GET", "/v1/nothing", "", "", 404, api.CodeNotFound},
		{"form", keyed, "POST", api.PathLogin, "application/x-www-form-urlencoded", "a=b", 415, api.CodeUnsupportedType},
		{"no JSON", keyed, "POST", api.PathLogin, json, "{", 400, api.CodeBadRequest},
		{"unknown field", keyed, "POST", api.PathLogin, json, `{"x":1}`, 400, api.CodeBadRequest},
		{"two values", keyed, "POST", api.PathLogin, json, `{}{}`, 400, api.CodeBadRequest},
		{"huge body", keyed, "POST", api.PathLogin, json, `{"state":"` + strings.Repeat("a", 1<<20) + `"}`, 400, api.CodeBadRequest},
		{"no state", keyed, "POST", api.PathLogin, json, `{"redirect":"http://127.0.0.1:1/"}`, 400, api.CodeBadRequest},
		{"no provider", keyed, "POST", api.PathLogin, json, `{"redirect":"http://127.0.0.1:1/","state":"12345678"}`, 503, api.CodeUnavailable},
		{"unknown code", keyed, "POST", api.PathLoginComplete, json, `{"code":"x"}`, 403, api.CodeLoginInvalid},
		{"empty code", keyed, "POST", api.PathLoginComplete, json, `{"code":""}`, 403, api.CodeLoginInvalid},
		{"no certificate for a device", keyless, "POST", api.PathLoginDevice, json, "{}", 401, api.CodeNoCertificate},
		{"no certificate for a poll", keyless, "POST", api.PathDevicePoll, json, "{}", 401, api.CodeNoCertificate},
		{"device without a provider", keyed, "POST", api.PathLoginDevice, json, "{}", 503, api.CodeUnavailable},
		{"unknown handle", keyed, "POST", api.PathDevicePoll, json, `{"login":"x"}`, 403, api.CodeLoginInvalid},
		{"no certificate with a token", keyless, "POST", api.PathLoginToken, json, `{"token":"x"}`, 401, api.CodeNoCertificate},
		{"method of a token", keyed, "GET", api.PathLoginToken, "", "", 405, api.CodeMethod},
		{"form with a token", keyed, "POST", api.PathLoginToken, "application/x-www-form-urlencoded", "token=x", 415, api.CodeUnsupportedType},
		{"no token", keyed, "POST", api.PathLoginToken, json, `{}`, 403, api.CodeTokenRefused},
		{"unknown field beside a token", keyed, "POST", api.PathLoginToken, json, `{"token":"x","x":1}`, 400, api.CodeBadRequest},
		{"8 MiB token", keyed, "POST", api.PathLoginToken, json, `{"token":"` + strings.Repeat("a", 8<<20) + `"}`, 400, api.CodeBadRequest},
		{"token of an unknown issuer", keyed, "POST", api.PathLoginToken, json, `{"token":"e30.e30.AAAA"}`, 400, api.CodeChooseMachine},
		{"page of another site", keyed, "POST", api.PathLogin, "origin", "{}", 403, api.CodeForbidden},
	} {
		header := http.Header{"Content-Type": {tc.contentType}}
		if tc.contentType == "origin" {
			header = http.Header{"Content-Type": {json}, "Origin": {"https://evil.example"}}
		}
		resp, err := tc.caller.send(tc.method, tc.path, tc.body, header)
		if err != nil {
			t.Errorf("%s: %v", tc.name, err)
			continue
		}
		body, _ := io.ReadAll(resp.Body) // in memory
		if resp.StatusCode != tc.status || !strings.Contains(string(body), `"error":"`+tc.code+`"`) {
			t.Errorf("%s: %d %s; want %d %s", tc.name, resp.StatusCode, body, tc.status, tc.code)
		}
		for _, h := range []string{"Cache-Control", "Content-Security-Policy", "Referrer-Policy", "X-Content-Type-Options"} {
			if resp.Header.Get(h) == "" {
				t.Errorf("%s: no header %s", tc.name, h)
			}
		}
	}
}

func TestPages(t *testing.T) {
	c := &caller{t: t, server: listen(t).serve(t, newRig(t, noProviders(t)))}
	for _, path := range []string{"/nothing", "/start/nonsense", "/callback", "/callback/corp?state=x&code=<script>",
		"/callback?state=x&error=<script>", "/logout/nonsense", "/signed-out/corp?state=x"} {
		resp, err := c.send("GET", path, "", nil)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(resp.Body) // in memory
		if resp.StatusCode < 400 || !strings.Contains(string(body), "<a href=") ||
			strings.Count(string(body), "<script>") != strings.Count(string(body), "<script>// SPDX") {
			t.Errorf("%s: %d %s", path, resp.StatusCode, body)
		}
		if csp := resp.Header.Get("Content-Security-Policy"); !strings.Contains(csp, "default-src 'none'") || strings.Contains(csp, "unsafe") {
			t.Errorf("%s: policy %q", path, csp)
		}
		if resp.Header.Get("Set-Cookie") != "" {
			t.Errorf("%s: sets a cookie", path)
		}
	}
}

// An agent whose provider is down answers questions about itself, and refuses only sign-ins.
func TestProviderIsDown(t *testing.T) {
	t.Parallel()
	providers, err := openid.NewProviders([]openid.Config{{Name: "corp", Issuer: "http://127.0.0.1:9", ClientID: "us", RedirectURL: "https://a/callback/corp"}},
		nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	s := listen(t).serve(t, newRig(t, providers))
	info, err := s.connect(t).Info(t.Context()) // without a certificate
	if err != nil || info.Name != "test" || len(info.Providers) != 1 || info.Providers[0].Name != "corp" || info.Providers[0].Ready {
		t.Errorf("info = %+v, %v", info, err)
	}
	if status, code := newCaller(t, s).call("POST", api.PathLogin, loginRequest, nil); status != 503 || code != api.CodeUnavailable {
		t.Errorf("login: %d %s", status, code)
	}
}

// A client whose connection was reset asks why.
func TestEndedSession(t *testing.T) {
	s := listen(t).serve(t, newRig(t, noProviders(t)))
	c := newCaller(t, s)
	made, err := s.sessions.Create(t.Context(), registry.NewSession{Key: c.key.ID()})
	if err != nil {
		t.Fatal(err)
	}
	end := session.End{Reason: session.ReasonKilled, By: "root@control", Message: "laptop stolen"}
	if err := s.sessions.End(context.Background(), made.ID, end); err != nil {
		t.Fatal(err)
	}
	var got api.Session
	if status, code := c.call("GET", api.PathSession, nil, &got); status != 200 || got.State != api.StateEnded || got.Ended == nil || got.Ended.Message != "laptop stolen" || got.Left != 0 {
		t.Errorf("session: %d %s %+v", status, code, got)
	}
	if status, code := c.call("GET", api.PathServices, nil, nil); status != 403 || code != api.CodeSessionEnded {
		t.Errorf("services: %d %s", status, code)
	}
}

func TestPlainHTTPIsRefused(t *testing.T) {
	w := httptest.NewRecorder()
	newRig(t, noProviders(t)).ServeHTTP(w, httptest.NewRequest("GET", "http://agent"+api.PathInfo, nil))
	if w.Code != http.StatusForbidden {
		t.Errorf("info without TLS: %d", w.Code)
	}
}

func TestMachineSignsIn(t *testing.T) {
	key := jwt.NewKey(t, "k")
	s := listen(t).serve(t, newRig(t, noProviders(t), func(r *rig, _ *Config) {
		r.machines = []machine.Issuer{{Name: "ci", Issuer: "https://ci.example", Audience: "curfew", Subjects: []string{"job:*"}, MaxAge: time.Minute,
			GroupsClaim: "groups", JWKS: jwt.Set(key)}}
	}))
	now := time.Now().Unix()
	token := api.LoginToken{Token: key.Sign(t, key.Header(),
		fmt.Sprintf(`{"iss":"https://ci.example","aud":"curfew","sub":"job:7","iat":%d,"exp":%d,"groups":["dba"]}`, now, now+60))}
	c := newCaller(t, s)
	var made, seen api.Session
	if status, code := c.call("POST", api.PathLoginToken, token, &made); status != http.StatusCreated || made.Method != "token" || made.Identity.Subject != "job:7" {
		t.Fatalf("sign-in: %d %s %+v", status, code, made)
	}
	if status, code := c.call("GET", api.PathSession, nil, &seen); status != http.StatusOK || seen.ID != made.ID {
		t.Errorf("session: %d %s %+v", status, code, seen)
	}
	var list []api.Service
	if _, code := c.call("GET", api.PathServices, nil, &list); code != "" || len(list) != 1 || list[0].Name != "db" {
		t.Errorf("services: %s %v", code, list)
	}
	var out api.LoggedOut
	if _, code := c.call("DELETE", api.PathSession, nil, &out); code != "" || out.Session.Ended == nil || !out.Revoked {
		t.Errorf("sign-out: %s %+v", code, out)
	}
	if status, code := c.call("POST", api.PathLoginToken, token, nil); status != http.StatusForbidden || code != api.CodeTokenUsed {
		t.Errorf("the token after the sign-out: %d %s", status, code)
	}
	if s.counts.Of(machine.EventCompleted) != 1 || s.counts.Of(machine.EventReplayed) != 1 {
		t.Errorf("counts %v", s.counts)
	}
}

func TestNodeTag(t *testing.T) {
	secret := (&Config{NodeTag: "0a1b"}).newSecret()
	if _, rest, ok := strings.Cut(secret, "."); !ok || len(rest) != 43 || strings.Contains((&Config{}).newSecret(), ".") {
		t.Fatalf("%q", secret)
	}
	for _, tc := range []struct{ method, target, body, want string }{
		{"GET", "/start/" + secret, "", "0a1b"},
		{"GET", "/logout/" + secret, "", "0a1b"},
		{"GET", "/callback?state=" + secret, "", "0a1b"},
		{"GET", "/callback/corp?code=x&state=" + secret, "", "0a1b"},
		{"GET", "/signed-out/corp?state=" + secret, "", "0a1b"},
		{"POST", api.PathLoginComplete, `{"code":"` + secret + `"}`, "0a1b"},
		{"POST", api.PathDevicePoll, `{"login":"` + secret + `"}`, "0a1b"},
		{"GET", "/start/untagged", "", ""},
		{"GET", "/callback?state=", "", ""},
		{"POST", api.PathLoginComplete, `not JSON`, ""},
		{"POST", api.PathLoginComplete, `{"code":"` + strings.Repeat("a.", maxTaggedBody) + `"}`, ""},
		{"POST", api.PathLogin, `{"code":"` + secret + `"}`, ""}, // any node can start a sign-in
		{"GET", api.PathSession + "?state=" + secret, "", ""},
		{"GET", "/elsewhere/" + secret, "", ""},
	} {
		r := httptest.NewRequest(tc.method, tc.target, strings.NewReader(tc.body))
		if got := NodeTagOf(r); got != tc.want {
			t.Errorf("%s %.60s %.40s: %q, want %q", tc.method, tc.target, tc.body, got, tc.want)
		}
		if rest, err := io.ReadAll(r.Body); err != nil || string(rest) != tc.body {
			t.Errorf("%s %.60s: the body cannot be read again: %d of %d bytes, %v", tc.method, tc.target, len(rest), len(tc.body), err)
		}
	}
	for target, contentType := range map[string]string{"/callback?state=x": "text/html; charset=utf-8", api.PathLoginComplete: "application/json"} {
		w := httptest.NewRecorder()
		WriteNodeUnreachable(w, httptest.NewRequest("GET", target, nil))
		if w.Code != http.StatusServiceUnavailable || w.Header().Get("Content-Type") != contentType ||
			!strings.Contains(w.Body.String(), "again") {
			t.Errorf("%s: %d %s %s", target, w.Code, w.Header(), w.Body)
		}
	}
}

// An attacker who could choose where the one-time code goes could make somebody else sign in, and get the code.
func TestRedirectsAreRefused(t *testing.T) {
	for _, redirect := range []string{
		"", "https://127.0.0.1:9/x", "http://evil.example:9/x", "http://localhost:9/x", "http://127.0.0.1/x",
		"http://127.0.0.1:9@evil.example/x", "http://127.0.0.1:9.evil.example/x", "http://127.0.0.2:9/x",
		"http://[::ffff:127.0.0.1]:9/x", "http://[::1%25lo]:9/x", "http://0.0.0.0:9/x", "http://2130706433:9/x",
		"http://127.0.0.1:0/x", "http://127.0.0.1:99999/x", "http://127.0.0.1:9/x?to=evil", "http://127.0.0.1:9/x#evil",
		"http://127.0.0.1:9/x?", "http://127.0.0.1:9/../x", "http://127.0.0.1:9/x%0d%0aSet-Cookie:y", "//127.0.0.1:9/x",
		"http://127.0.0.1:9\\@evil.example/x", " http://127.0.0.1:9/x", "javascript:alert(1)",
	} {
		if to, err := parseRedirect(redirect, loginRequest.State); err == nil {
			t.Errorf("redirect %q leads to %+v", redirect, to)
		}
	}
}

// Whatever a client requests, the one-time code goes only to loopback addresses.
func FuzzLoginRequest(f *testing.F) {
	for _, seed := range []string{
		`{"redirect":"http://127.0.0.1:1234/x","state":"12345678"}`, `{"redirect":"http://[::1]:1/","state":"12345678"}`,
		`{"redirect":"http://127.0.0.1:1@evil/","state":"12345678"}`, `{"Redirect":"x"}`, `{}{}`, `null`, `{"x":1}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		var req api.LoginRequest
		if decodeBody(strings.NewReader(string(body)), &req) != nil {
			return
		}
		to, err := parseRedirect(req.Redirect, req.State)
		if err != nil {
			return
		}
		u, err := url.Parse(to.withCode("c"))
		if err != nil {
			t.Fatal(err)
		}
		addr, err := netip.ParseAddrPort(u.Host)
		if err != nil || !addr.Addr().IsLoopback() || addr.Addr().Is4In6() || u.Scheme != "http" || u.User != nil || u.Fragment != "" {
			t.Fatalf("%q leads to %q", req.Redirect, u)
		}
		if q := u.Query(); q.Get("code") != "c" || q.Get("state") != req.State || len(q) != 2 {
			t.Fatalf("%q has the query %v", req.Redirect, q)
		}
	})
}

// A token that is valid for one purpose must not be accepted for another, although one issuer signs all of them with one key (RFC 8725, section 2.8).
// Package config refuses audiences for machines that would make ID tokens valid for them. See also package providerlogout.
func TestTokensForOtherPurposes(t *testing.T) {
	f := fakeprovider.Start(t)
	r := newRig(t, fakeprovider.Connect(t, f.Config()), func(r *rig, _ *Config) {
		r.machines = []machine.Issuer{{Name: "same", Issuer: f.URL, Audience: "machines", Subjects: []string{"*"}, MaxAge: time.Hour,
			JWKSURI: f.URL + "/keys", GroupsClaim: "groups", AccessTokens: true}}
	})
	sign := func(typ string, change func(object)) func(nonce string) string {
		return func(nonce string) string {
			claims, header := f.Claims(), f.Key.Header()
			if claims["nonce"] = nonce; typ != "" {
				header["typ"] = typ
			}
			change(claims)
			return f.Key.Sign(t, header, fakeprovider.JSON(t, claims))
		}
	}
	for name, token := range map[string]func(string) string{
		"ID token":      sign("JWT", func(object) {}),
		"machine token": sign("JWT", func(c object) { c["aud"] = "machines"; delete(c, "nonce") }),
		"logout token": sign("logout+jwt", func(c object) {
			delete(c, "nonce")
			c["events"] = object{"http://schemas.openid.net/event/backchannel-logout": object{}}
		}),
		"refresh token":          func(string) string { return "b3BhcXVl" },
		"access token":           sign("at+jwt", func(c object) { c["client_id"] = "us" }),
		"untyped access token":   sign("", func(c object) { c["aud"] = "https://api.example"; delete(c, "nonce") }),
		"ID token without nonce": sign("", func(c object) { delete(c, "nonce"); c["jti"], c["sid"] = "x", "s1" }),
	} {
		asked := r.openPage(t, requirement{})
		f.Token = func(w http.ResponseWriter, _ *http.Request) {
			fakeprovider.WriteTokens(w, 1, token(asked.Get("nonce")))
		}
		if answer, err := r.comeBack(t, asked); err != nil || answer.Has("code") != (name == "ID token") {
			t.Errorf("%s as an ID token: %v, %v", name, answer, err)
		}
		s, err := r.Handler.cfg.Machines.SignIn(t.Context(), alice, netip.Addr{}, api.LoginToken{Token: token("x")})
		if (err == nil) != (name == "machine token") {
			t.Errorf("%s as a machine token: %+v, %v", name, s.Identity, err)
		}
	}
}

func TestABodyIsDecodedWithoutLoss(t *testing.T) {
	for body, isValid := range map[string]bool{
		`{"Machine": "zoë"}`:               true,
		"{\"machine\": \"zo\xeb\"}":        false,
		`{"machine": "\ud800"}`:            false,
		`{"machine": "a", "machine": "b"}`: false,
		`{"machine": "a"}]`:                false,
	} {
		var req api.LoginToken
		if err := decodeBody(strings.NewReader(body), &req); (err == nil) != isValid {
			t.Errorf("%q: %v, %+v", body, err, req)
		}
	}
}
