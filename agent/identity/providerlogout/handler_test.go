// SPDX-License-Identifier: Apache-2.0

package providerlogout

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

type object = fakeprovider.Object

// fakeRevoker is a Revoker that remembers its orders. Each ends one session, except those about unknown session IDs.
type fakeRevoker struct {
	mu      sync.Mutex
	orders  []session.Match
	fail    error
	unknown map[string]bool
	signOns []session.Match
}

func (*fakeRevoker) FindSessions(func(*session.Session) bool) []session.Session { return nil }
func (*fakeRevoker) NoteLogout(string, string, time.Duration) error             { return nil }
func (*fakeRevoker) LogoutUsed(string, string) bool                             { return false }

func (r *fakeRevoker) EndSignOn(_ context.Context, who session.Match, _ session.End) (int, error) {
	r.signOns = append(r.signOns, who)
	return 0, nil
}

func (r *fakeRevoker) End(_ context.Context, who session.Match, _ session.End) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.fail != nil {
		return 0, r.fail
	}
	r.orders = append(r.orders, who)
	if r.unknown[who.SID] {
		return 0, nil
	}
	return 1, nil
}

func (r *fakeRevoker) EndFor(ctx context.Context, who session.Match, end session.End, _ time.Duration) (int, error) {
	return r.End(ctx, who, end)
}

func (r *fakeRevoker) Known(_, sid string) bool { return !r.unknown[sid] }

// take returns the orders since the last call.
func (r *fakeRevoker) take() []session.Match {
	r.mu.Lock()
	defer r.mu.Unlock()
	orders := r.orders
	r.orders = nil
	return orders
}

func newHandler(t *testing.T, providers *openid.Providers) (*Handler, *fakeRevoker) {
	r := &fakeRevoker{}
	return New(Config{Providers: providers, Revoker: r, DropSignIns: func(session.Match) int { return 0 },
		Log: slog.New(slog.NewTextHandler(t.Output(), nil))}), r
}

func start(t *testing.T) (*fakeprovider.Provider, *Handler, *fakeRevoker) {
	f := fakeprovider.Start(t)
	h, r := newHandler(t, fakeprovider.Connect(t, f.Config()))
	return f, h, r
}

// post sends a logout token to the back channel.
func post(ctx context.Context, h http.Handler, source, token string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(ctx, "POST", pathBackChannel+"fake", strings.NewReader(url.Values{"logout_token": {token}}.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.RemoteAddr = source + ":1"
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

// logoutClaims returns the claims of a valid logout token.
func logoutClaims(f *fakeprovider.Provider, jti string) object {
	c := f.Claims()
	c["jti"], c["sid"], c["events"] = jti, "s1", object{logoutEvent: object{}}
	return c
}

// The subtests have the names of modules of the OpenID conformance suite, if there is one.
func TestLogoutTokens(t *testing.T) {
	f, h, revoker := start(t)
	set := func(k string, v any) func(object, object) { return func(c, _ object) { c[k] = v } }
	del := func(names ...string) func(object, object) {
		return func(c, _ object) {
			for _, k := range names {
				delete(c, k)
			}
		}
	}
	head := func(k string, v any) func(object, object) { return func(_, header object) { header[k] = v } }
	now := time.Now().Unix()
	both, bySub := session.Match{Issuer: f.URL, SID: "s1"}, session.Match{Issuer: f.URL, Subject: "alice"}
	for _, tc := range []struct {
		name   string
		change func(claims, header object)
		want   string        // in the error
		order  session.Match // if there is no error
	}{
		{"oidcc-client-test-rp-backchannel-rpinitlogout", func(object, object) {}, "", both},
		{"typ logout+jwt", head("typ", "logout+jwt"), "", both},
		{"typ JWT", head("typ", "JWT"), "", both},
		{"sid alone", del("sub"), "", both},
		{"sub alone", del("sid"), "", bySub},
		{"another event, too", set("events", object{logoutEvent: object{}, "https://other": object{"x": 1}}), "", both},
		{"oidcc-client-test-rp-backchannel-rpinitlogout-alg-none", head("alg", "none"), "algorithm", session.Match{}},
		{"oidcc-client-test-rp-backchannel-rpinitlogout-wrong-alg", head("alg", "HS256"), "algorithm", session.Match{}},
		{"oidcc-client-test-rp-backchannel-rpinitlogout-no-event", del("events"), "events", session.Match{}},
		{"oidcc-client-test-rp-backchannel-rpinitlogout-wrong-event", set("events", object{"http://schemas.openid.net/event/backchannel-logouts": object{}}), "has no object", session.Match{}},
		{"oidcc-client-test-rp-backchannel-rpinitlogout-with-nonce", set("nonce", "n"), "nonce", session.Match{}},
		{"a null nonce", set("nonce", nil), "nonce", session.Match{}},
		{"oidcc-client-test-rp-backchannel-rpinitlogout-wrong-aud", set("aud", "them"), "aud", session.Match{}},
		{"another audience, too", set("aud", []string{"us", "them"}), "trusted audience", session.Match{}},
		{"oidcc-client-test-rp-backchannel-rpinitlogout-wrong-iss", set("iss", "https://else.example"), "iss", session.Match{}},
		{"event is text", set("events", object{logoutEvent: "yes"}), "has no object", session.Match{}},
		{"event is null", set("events", object{logoutEvent: nil}), "has no object", session.Match{}},
		{"events is a list", set("events", []string{logoutEvent}), "events", session.Match{}},
		{"neither sub nor sid", del("sub", "sid"), "sub is missing", session.Match{}},
		{"empty sub and no sid", func(c, _ object) { c["sub"] = ""; delete(c, "sid") }, "sub is missing", session.Match{}},
		{"empty sub beside sid", set("sub", ""), "sub is missing", session.Match{}},
		{"sid is a number", set("sid", 7), "sid", session.Match{}},
		{"long sid", set("sid", strings.Repeat("s", 256)), "sid", session.Match{}},
		{"sid with a line break", set("sid", "s\n1"), "sid", session.Match{}},
		{"no jti", del("jti"), "jti", session.Match{}},
		{"empty jti", set("jti", ""), "jti", session.Match{}},
		{"no iat", del("iat"), "iat", session.Match{}},
		{"iat in the future", set("iat", now+3600), "in the future", session.Match{}},
		{"old iat", func(c, _ object) { c["iat"], c["exp"] = now-3600, now+60 }, "was issued", session.Match{}},
		{"no exp", del("exp"), "", both},
		{"no exp, old iat", func(c, _ object) { c["iat"] = now - 601; delete(c, "exp") }, "was issued", session.Match{}},
		{"no exp, future iat", func(c, _ object) { c["iat"] = now + 3600; delete(c, "exp") }, "future", session.Match{}},
		{"no exp, future nbf", func(c, _ object) { c["nbf"] = now + 3600; delete(c, "exp") }, "not valid for another", session.Match{}},
		{"neither exp nor iat", del("exp", "iat"), "iat", session.Match{}},
		{"neither exp nor jti", del("exp", "jti"), "jti", session.Match{}},
		{"exp is text", set("exp", "soon"), "exp", session.Match{}},
		{"expired", func(c, _ object) { c["iat"], c["exp"] = now-60, now-1 }, "expired", session.Match{}},
		{"far exp", set("exp", now+7*86400), "expires", session.Match{}},
		{"an access token", head("typ", "at+jwt"), "type", session.Match{}},
		{"a security event", head("typ", "secevent+jwt"), "type", session.Match{}},
		{"ISS beside iss", set("ISS", "https://else.example"), "differ only in case", session.Match{}},
		{"unknown kid", head("kid", "unknown"), "key", session.Match{}},
	} {
		claims, header := logoutClaims(f, tc.name), f.Key.Header()
		tc.change(claims, header)
		w := post(t.Context(), h, "192.0.2.1", f.Key.Sign(t, header, fakeprovider.JSON(t, claims)))
		if !strings.Contains(w.Header().Get("Cache-Control"), "no-store") {
			t.Errorf("%s: the answer may be cached", tc.name)
		}
		orders := revoker.take()
		if tc.want == "" && (w.Code != http.StatusOK || !slices.Equal(orders, []session.Match{tc.order})) ||
			tc.want != "" && (w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), tc.want) || len(orders) != 0) {
			t.Errorf("%s: %d %s, orders %+v; want %q, %+v", tc.name, w.Code, w.Body, orders, tc.want, tc.order)
		}
	}
}

// If no session has the sid of a logout token, the logout is about a session for which the provider never named one.
func TestLogoutOfASessionWithoutSID(t *testing.T) {
	f, h, revoker := start(t)
	revoker.unknown = map[string]bool{"s1": true}
	bySID, unnamed := session.Match{Issuer: f.URL, SID: "s1"}, session.Match{Issuer: f.URL, Subject: "alice", Unnamed: true}
	for name, tc := range map[string]struct {
		sid  string
		sub  bool
		want []session.Match
	}{
		"with sub":    {"s1", true, []session.Match{bySID, unnamed}},
		"without sub": {"s1", false, []session.Match{bySID}},
		"known sid":   {"s2", true, []session.Match{{Issuer: f.URL, SID: "s2"}}},
	} {
		claims := logoutClaims(f, name)
		if claims["sid"] = tc.sid; !tc.sub {
			delete(claims, "sub")
		}
		w := post(t.Context(), h, "192.0.2.1", f.Sign(t, claims))
		if orders := revoker.take(); w.Code != http.StatusOK || !slices.Equal(orders, tc.want) {
			t.Errorf("%s: %d %s, orders %+v, want %+v", name, w.Code, w.Body, orders, tc.want)
		}
	}
}

// A source that sends many invalid tokens gets no reasons for a while. Valid tokens are accepted from there all the same.
func TestInvalidTokensAreLimited(t *testing.T) {
	f, h, revoker := start(t)
	code := 0
	for range 100 {
		if code = post(t.Context(), h, "192.0.2.1", "x.y.z").Code; code == http.StatusTooManyRequests {
			break
		}
	}
	if code != http.StatusTooManyRequests {
		t.Errorf("the hundredth invalid token: %d", code)
	}
	if w := post(t.Context(), h, "192.0.2.1", f.Sign(t, logoutClaims(f, "1"))); w.Code != http.StatusOK || len(revoker.take()) != 1 {
		t.Errorf("a valid one: %d %s", w.Code, w.Body)
	}
	if code := post(t.Context(), h, "192.0.2.1", "x.y.z").Code; code != http.StatusTooManyRequests {
		t.Errorf("an invalid one after a valid one: %d", code)
	}
}

// An agent that has just started does not know the provider's keys yet. It must wait for them, because the provider does not try again.
func TestLogoutDuringDiscovery(t *testing.T) {
	f := fakeprovider.Start(t)
	hold := make(chan struct{})
	f.Discovery = func(object) { <-hold }
	providers, err := openid.NewProviders([]openid.Config{f.Config()}, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	running.Go(func() { _ = providers.Run(ctx) })
	h, revoker := newHandler(t, providers)
	answer := make(chan *httptest.ResponseRecorder)
	go func() { answer <- post(ctx, h, "192.0.2.1", f.Sign(t, logoutClaims(f, "1"))) }()
	close(hold)
	if w := <-answer; w.Code != http.StatusOK || len(revoker.take()) != 1 {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestBackChannelRequests(t *testing.T) {
	f, h, revoker := start(t)
	token := f.Sign(t, logoutClaims(f, "1"))
	revoker.fail = errors.New("disk full")
	if w := post(t.Context(), h, "192.0.2.1", token); w.Code != http.StatusBadRequest {
		t.Errorf("a logout that failed: %d", w.Code)
	}
	revoker.fail = nil
	if w := post(t.Context(), h, "192.0.2.1", token); w.Code != http.StatusOK || len(revoker.take()) != 1 {
		t.Errorf("another attempt: %d %s", w.Code, w.Body)
	}
	if w := post(t.Context(), h, "192.0.2.1", token); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "already used") || len(revoker.take()) != 0 {
		t.Errorf("a replay: %d %s", w.Code, w.Body)
	}
	form := "application/x-www-form-urlencoded"
	for name, tc := range map[string]struct{ path, contentType, body string }{
		"no token":         {pathBackChannel + "fake", form, "a=b"},
		"two tokens":       {pathBackChannel + "fake", form, "logout_token=a&logout_token=b"},
		"JSON":             {pathBackChannel + "fake", "application/json", `{"logout_token":"a"}`},
		"eight megabytes":  {pathBackChannel + "fake", form, "logout_token=" + strings.Repeat("a", 8<<20)},
		"another provider": {pathBackChannel + "nobody", form, url.Values{"logout_token": {token}}.Encode()},
		"in the query":     {pathBackChannel + "fake?logout_token=" + token, form, ""},
	} {
		r := httptest.NewRequest("POST", tc.path, strings.NewReader(tc.body))
		r.Header.Set("Content-Type", tc.contentType)
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, r); w.Code != http.StatusBadRequest || len(revoker.take()) != 0 {
			t.Errorf("%s: %d %s", name, w.Code, w.Body)
		}
	}
}

// A provider signs out hundreds of users at the same time, and sends each token twice. Each logout must be accepted, and carried out once.
func TestManyLogouts(t *testing.T) {
	const users, workers = 500, 16
	f, h, revoker := start(t)
	tokens := make(chan string, 2*users)
	for i := range users {
		claims := logoutClaims(f, fmt.Sprint("j", i))
		delete(claims, "sid")
		claims["sub"] = fmt.Sprint("user", i)
		token := f.Sign(t, claims)
		tokens <- token
		tokens <- token
	}
	close(tokens)
	var accepted atomic.Int64
	var running sync.WaitGroup
	for range workers {
		running.Go(func() {
			for token := range tokens {
				switch w := post(t.Context(), h, "192.0.2.1", token); w.Code {
				case http.StatusOK:
					accepted.Add(1)
				case http.StatusBadRequest: // the second time
				default:
					t.Errorf("%d %s", w.Code, w.Body)
				}
			}
		})
	}
	running.Wait()
	orders := map[session.Match]int{}
	for _, m := range revoker.take() {
		orders[m]++
	}
	if accepted.Load() != users || len(orders) != users || f.KeyFetches.Load() != 1 {
		t.Errorf("%d accepted, %d users signed out, the keys were fetched %d times", accepted.Load(), len(orders), f.KeyFetches.Load())
	}
	for m, n := range orders {
		if n != 1 {
			t.Errorf("%s was signed out %d times", m.Subject, n)
		}
	}
}

func getFrontChannel(h http.Handler, source string, q url.Values) int {
	r := httptest.NewRequest("GET", pathFrontChannel+"fake?"+q.Encode(), nil)
	r.RemoteAddr = source
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Code
}

// The first request is that of the module oidcc-client-test-rp-frontchannel-rpinitlogout.
func TestFrontChannelRequests(t *testing.T) {
	f := fakeprovider.Start(t)
	providers := fakeprovider.Connect(t, f.Config())
	h, revoker := newHandler(t, providers)
	valid := url.Values{"iss": {f.URL}, "sid": {"s1"}}
	if code := getFrontChannel(h, "192.0.2.1:1", valid); code != http.StatusNotFound || len(revoker.take()) != 0 {
		t.Errorf("switched off: %d", code)
	}
	fakeprovider.Reconfigure(t, providers, func(c *openid.Config) { c.FrontChannelLogout = true })
	if code := getFrontChannel(h, "192.0.2.1:1", valid); code != http.StatusOK || len(revoker.take()) != 1 {
		t.Errorf("valid: %d", code)
	}
	code := getFrontChannel(h, "192.0.2.1:1", url.Values{"sid": {"s1"}})
	if got := revoker.take(); code != http.StatusOK || !slices.Equal(got, []session.Match{{Issuer: f.URL, SID: "s1"}}) {
		t.Errorf("without iss: %d, %+v", code, got)
	}
	for name, q := range map[string]url.Values{"nothing": {}, "no sid": {"iss": {f.URL}},
		"empty iss": {"iss": {""}, "sid": {"s1"}},
		"two iss":   {"iss": {f.URL, "https://else.example"}, "sid": {"s1"}}, "not UTF-8": {"sid": {"\xff"}},
		"the note of a logout": {"sid": {session.LogoutSID("1")}},
		"another iss":          {"iss": {"https://else.example"}, "sid": {"s1"}}, "two sids": {"iss": {f.URL}, "sid": {"s1", "s2"}}, "empty sid": {"iss": {f.URL}, "sid": {""}}} {
		if code := getFrontChannel(h, "192.0.2.1:1", q); code != http.StatusBadRequest || len(revoker.take()) != 0 {
			t.Errorf("%s: %d", name, code)
		}
	}
	for range 100 {
		getFrontChannel(h, "192.0.2.1:1", url.Values{})
	}
	if code := getFrontChannel(h, "192.0.2.1:1", valid); code != http.StatusTooManyRequests || len(revoker.take()) != 0 {
		t.Errorf("after a hundred invalid requests: %d", code)
	}
}

// Strangers can send front-channel logouts of unknown sessions. Only a few from each network are remembered, and sessions that exist can still be
// ended from there.
func TestUnknownSessionsAreLimited(t *testing.T) {
	f := fakeprovider.Start(t)
	c := f.Config()
	c.FrontChannelLogout = true
	h, revoker := newHandler(t, fakeprovider.Connect(t, c))
	revoker.unknown = map[string]bool{"guessed": true}
	get := func(source, sid string) int {
		return getFrontChannel(h, source, url.Values{"iss": {f.URL}, "sid": {sid}})
	}
	for i := range 1000 {
		get(fmt.Sprintf("[2001:db8:0:%x::1]:1", i), "guessed")
	}
	if n := len(revoker.take()); n == 0 || n > 16*unknownLimits.PerSource {
		t.Errorf("%d logouts of one /48 are remembered", n)
	}
	for range 2 * unknownLimits.PerSource {
		get("192.0.2.1:1", "guessed")
	}
	if n := len(revoker.take()); n != unknownLimits.PerSource {
		t.Errorf("%d logouts of one address are remembered, want %d", n, unknownLimits.PerSource)
	}
	if code := get("192.0.2.1:1", "s1"); code != http.StatusOK || len(revoker.take()) != 1 {
		t.Errorf("a session that exists was not ended: %d", code)
	}
}

func TestReplayCache(t *testing.T) {
	var c replayCache
	now := time.Now()
	for i := range maxReplays + 10 {
		if !c.add(fmt.Sprint(i), now) {
			t.Fatalf("%d is new", i)
		}
	}
	if len(c.used) > maxReplays || len(c.order) != len(c.used) {
		t.Errorf("%d tokens are remembered, %d in order", len(c.used), len(c.order))
	}
	if c.add(fmt.Sprint(maxReplays), now) {
		t.Error("a replay was accepted")
	}
	if now = now.Add(maxAge + jose.Leeway + time.Second); !c.add("x", now) || len(c.used) != 1 || len(c.order) != 1 {
		t.Errorf("%d old tokens are remembered", len(c.used))
	}
	if c.remove("x"); !c.add("x", now) || c.add("x", now) || len(c.order) != 1 {
		t.Errorf("after a token was removed: %d in order", len(c.order))
	}
}

// Whatever claims a logout token has, it must name a user or a session. Otherwise it could end the sessions of everybody.
func FuzzRead(f *testing.F) {
	f.Add([]byte(`{"events":{"` + logoutEvent + `":{}},"jti":"j","sub":"s","sid":"x"}`))
	f.Add([]byte(`{"events":{"` + logoutEvent + `":null},"jti":"j","nonce":1}`))
	f.Fuzz(func(t *testing.T, payload []byte) {
		c, err := jose.ParseClaims(payload)
		if err != nil {
			return
		}
		if got, err := read(c, "i"); err == nil && (got.jti == "" || got.who.Check() != nil) {
			t.Errorf("%s: %+v", payload, got)
		}
	})
}
