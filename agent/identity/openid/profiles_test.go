// SPDX-License-Identifier: Apache-2.0

package openid_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/trust/profile"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

// product is what a provider publishes, needs and sends.
type product struct {
	issuer   string // if it shows the product
	document object // members that differ from the fake provider's; a leading slash stands for the provider's URL

	request         string // scope and other parameters that the agent must send, beyond those of all requests
	clientAuth      string // default: client_secret_basic
	token, userInfo object // claims
	userName        string
	refusal         string // the answer for a disabled user; default: invalid_grant
	logoutParameter string // default: post_logout_redirect_uri
}

func scopes(more ...string) []string { return append([]string{"openid", "profile", "email"}, more...) }

var (
	inDBA    = object{"groups": []string{"dba"}, "preferred_username": "al"}
	products = map[string]product{
		"standard": {document: object{"scopes_supported": scopes("offline_access", "groups")},
			request: "offline_access prompt=consent", userInfo: inDBA},
		"entra": {issuer: "https://login.microsoftonline.com/0f8fad5b/v2.0",
			document: object{"cloud_instance_name": "microsoftonline.com"},
			request:  "offline_access", token: inDBA, refusal: `{"error":"interaction_required"}`},
		"okta": {issuer: "https://corp.okta.com/oauth2/default",
			document: object{"registration_endpoint": "/oauth2/v1/clients", "scopes_supported": scopes("groups")},
			request:  "groups offline_access", userInfo: inDBA},
		"google": {issuer: "https://accounts.google.com", request: "access_type=offline prompt=consent",
			clientAuth: profile.AuthSecretPost, token: object{"hd": "dba"}, userName: "-"},
		"keycloak": {document: object{"token_endpoint": "/realms/corp/protocol/openid-connect/token",
			"scopes_supported": scopes("offline_access")}, token: inDBA, userInfo: inDBA},
		"auth0": {issuer: "https://corp.eu.auth0.com/", document: object{"mfa_challenge_endpoint": "/mfa/challenge"},
			request: "offline_access", token: inDBA},
		"adfs": {document: object{"access_token_issuer": "http://fs/adfs/services/trust",
			"token_endpoint": "/adfs/oauth2/token/"},
			token: object{"groups": "dba", "unique_name": `CORP\al`}, userName: `CORP\al`},
		"authentik": {document: object{"token_endpoint": "/application/o/token/"}, request: "offline_access",
			token: inDBA},
		"authelia": {document: object{"token_endpoint": "/api/oidc/token", "scopes_supported": scopes("groups"),
			"authorization_endpoint": "/api/oidc/authorization"},
			request: "groups offline_access", userInfo: inDBA},
		"dex": {document: object{"device_authorization_endpoint": "/device/code", "scopes_supported": scopes("groups")},
			request: "groups offline_access", clientAuth: profile.AuthSecretPost, token: inDBA, userInfo: inDBA,
			refusal: `{"error":"invalid_request","error_description":"Refresh token expired."}`},
		"gitlab": {document: object{"claims_supported": []string{"sub", "groups", "groups_direct"}},
			token:    object{"nickname": "al", "groups_direct": []string{"other"}},
			userInfo: object{"groups": []string{"dba"}}},
		"cognito": {issuer: "https://cognito-idp.eu-west-1.amazonaws.com/eu-west-1_a1", logoutParameter: "logout_uri",
			token: object{"cognito:groups": []string{"dba"}, "cognito:username": "al"}},
		"glewlwyd": {document: object{"authorization_endpoint": "/api/oidc/auth", "jwks_uri": "/api/oidc/jwks",
			"display_values_supported": []string{"page", "popup", "touch", "wap"},
			"ui_locales_supported":     []string{"en", "fr", "nl", "de"}}, token: inDBA},
		"gitea": {document: object{"token_endpoint": "/login/oauth/access_token", "jwks_uri": "/login/oauth/keys",
			"scopes_supported": scopes("groups")}, userInfo: inDBA},
		"vault": {document: object{"token_endpoint": "/v1/team/identity/oidc/provider/default/token",
			"scopes_supported": []string{"groups", "openid"}}, request: "groups", token: inDBA},
		"lemonldap": {document: object{"jwks_uri": "/oauth2/jwks", "userinfo_endpoint": "/oauth2/userinfo",
			"end_session_endpoint": "/oauth2/logout"},
			request: "offline_access prompt=consent", userInfo: inDBA, refusal: `{"error":"invalid_request"}`},
	}
)

// imitate starts a provider with the endpoints and claims of a product.
func imitate(t *testing.T, p product) *fakeprovider.Provider {
	f := fakeprovider.Start(t)
	fake := f.Server.Config.Handler
	f.Server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for member, path := range map[string]string{
			"token_endpoint": "/token", "jwks_uri": "/keys", "userinfo_endpoint": "/userinfo",
		} {
			if p.document[member] == r.URL.Path {
				r.URL.Path = path
			}
		}
		fake.ServeHTTP(w, r)
	})
	f.Discovery = func(d object) {
		d["end_session_endpoint"] = f.URL + "/logout"
		for member, value := range p.document {
			if path, ok := value.(string); ok && path[0] == '/' {
				value = f.URL + path
			}
			d[member] = value
		}
	}
	f.UserInfo = answerJSON(http.StatusOK, fakeprovider.JSON(t, with(object{"sub": "alice"}, p.userInfo)))
	return f
}

func with(claims, more object) object {
	maps.Copy(claims, more)
	return claims
}

func answerJSON(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func revalidated(c *openid.Config) { c.Revalidation.Every = time.Minute }

// extras returns the scopes and parameters of an authorization request, without those that all requests have.
func extras(t *testing.T, p *openid.Provider, r openid.AuthRequest) string {
	t.Helper()
	page, err := p.AuthURL(r)
	to, _ := url.Parse(page)
	if err != nil {
		t.Fatal(err)
	}
	q := to.Query()
	list := strings.Fields(strings.TrimPrefix(q.Get("scope"), "openid profile email"))
	for _, name := range slices.Sorted(maps.Keys(q)) {
		if profile.CheckParameter(name, "") == nil {
			list = append(list, name+"="+q.Get(name))
		}
	}
	return strings.Join(list, " ")
}

func TestEachProfile(t *testing.T) {
	if have := slices.Sorted(maps.Keys(products)); !slices.Equal(have, slices.Sorted(slices.Values(profile.Names()))) {
		t.Fatalf("this test has %q, the table %q", have, profile.Names())
	}
	for name, product := range products {
		t.Run(name, func(t *testing.T) {
			if product.issuer != "" && profile.Detect(product.issuer, nil).Name != name {
				t.Errorf("the issuer shows %s", profile.Detect(product.issuer, nil).Name)
			}
			f := imitate(t, product)
			p := f.Connect(t, revalidated, func(c *openid.Config) {
				if c.PostLogoutRedirect = true; product.document == nil {
					c.Profile = name
				}
			})
			if a := p.Advice(); a.Profile != name || a.ForRefresh == "" || a.ForGroups == "" {
				t.Fatalf("the document shows %+v", a)
			}
			if have := extras(t, p, request()); have != product.request {
				t.Errorf("the request has %q, want %q", have, product.request)
			}
			parameter := cmp.Or(product.logoutParameter, "post_logout_redirect_uri")
			if page := p.LogoutURL([]byte("token"), "back", "state"); !strings.Contains(page, parameter+"=back") {
				t.Errorf("logout at %s", page)
			}
			product.check(t, f, p)
		})
	}
}

// check signs in, refreshes, and is refused.
func (product product) check(t *testing.T, f *fakeprovider.Provider, p *openid.Provider) {
	mine := request()
	f.Token = func(w http.ResponseWriter, r *http.Request) {
		if _, _, basic := r.BasicAuth(); basic != (product.clientAuth == "") ||
			basic == (r.FormValue("client_id") != "") {
			t.Errorf("client authentication: basic %v, %v", basic, r.Form)
		}
		fakeprovider.WriteTokens(w, 1, f.IDToken(t, mine.Nonce, func(c object) { with(c, product.token) }))
	}
	s, err := p.Exchange(t.Context(), mine, "code", "")
	want := strings.TrimPrefix(cmp.Or(product.userName, "al"), "-")
	if err != nil || !slices.Equal(s.Identity.Groups, []string{"dba"}) || s.Identity.UserName != want {
		t.Fatalf("sign-in: %+v, %v", s.Identity, err)
	}
	tokens, user, err := p.Refresh(t.Context(), s.Tokens, s.Identity)
	if err != nil || fakeprovider.JSON(t, user) != fakeprovider.JSON(t, s.Identity) {
		t.Fatalf("refresh: %+v, %v", user, err)
	}
	f.Token = answerJSON(http.StatusBadRequest, cmp.Or(product.refusal, `{"error":"invalid_grant"}`))
	if _, _, err := p.Refresh(t.Context(), tokens, user); !errors.Is(err, openid.ErrGrantRevoked) || p.Problem() != nil {
		t.Errorf("a disabled user: %v; problem: %v", err, p.Problem())
	}
}

func TestSimilarIssuersHaveNoProfile(t *testing.T) {
	for _, issuer := range []string{"https://okta.com.example.org", "https://corp.okta.com.example.org/",
		"https://example.org/login.microsoftonline.com/", "https://accounts.google.com.example.org"} {
		if name := profile.Detect(issuer, nil).Name; name != "standard" {
			t.Errorf("%s: %s", issuer, name)
		}
	}
	escaped := map[string]json.RawMessage{"token_endpoint": []byte(`"https:\/\/a\/application\/o\/token\/"`)}
	if name := profile.Detect("https://a", escaped).Name; name != "authentik" {
		t.Errorf("with escaped slashes: %s", name)
	}
}

func TestSettingsBeforeTheProfile(t *testing.T) {
	f := imitate(t, products["standard"])
	again := openid.Wanted{Prompt: true, Fresh: true}
	for want, tc := range map[string]struct {
		change func(*openid.Config)
		wanted openid.Wanted
	}{
		"":                                     {change: func(c *openid.Config) { c.Revalidation.Every = 0 }},
		"openid email":                         {change: func(c *openid.Config) { c.Scopes = []string{"email"} }},
		"openid offline_access prompt=consent": {change: func(c *openid.Config) { c.Scopes = []string{"offline_access"} }},
		"offline_access a=b": {
			change: func(c *openid.Config) { c.Parameters = map[string]string{"prompt": "", "a": "b"} }},
		"offline_access max_age=0 prompt=login consent": {func(*openid.Config) {}, again},
		"offline_access max_age=60 prompt=consent": {
			func(c *openid.Config) { c.Parameters = map[string]string{"max_age": "60"} }, openid.Wanted{Timed: true}},
		"offline_access max_age=0 prompt=login": {
			func(c *openid.Config) { c.Parameters = map[string]string{"max_age": "60", "prompt": "login"} }, again},
	} {
		if have := extras(t, f.Connect(t, revalidated, tc.change), openid.AuthRequest{Wanted: tc.wanted}); have != want {
			t.Errorf("%q, want %q", have, want)
		}
	}
}

// The refresh token is given up last, and max_age=0 returns if it was not the cause.
func TestFallbackFromMaxAgeZero(t *testing.T) {
	p := imitate(t, products["auth0"]).Connect(t, revalidated)
	r := request()
	r.Wanted = openid.Wanted{Prompt: true, Fresh: true}

	var asked []string
	for more := true; more; r.Fallback, more = p.Fallback(r, "invalid_request") {
		asked = append(asked, extras(t, p, r))
	}
	want := []string{"offline_access max_age=0 prompt=login", "offline_access max_age=31536000 prompt=login",
		"max_age=0 prompt=login", "max_age=31536000 prompt=login"}
	if !slices.Equal(asked, want) {
		t.Errorf("%q, want %q", asked, want)
	}
}

// After each refusal a sign-in asks for less, down to the request of a provider without a profile.
func TestFallback(t *testing.T) {
	p := imitate(t, products["authelia"]).Connect(t, revalidated)
	var asked []string
	for r, more := request(), true; more; r.Fallback, more = p.Fallback(r, "invalid_scope") {
		asked = append(asked, extras(t, p, r))
	}
	if want := []string{"groups offline_access", "offline_access", "groups", ""}; !slices.Equal(asked, want) {
		t.Errorf("%q, want %q", asked, want)
	}
	for _, code := range []string{"", "access_denied", "server_error", "login_required"} {
		if _, more := p.Fallback(request(), code); more {
			t.Errorf("after %q the sign-in goes on without a refresh token", code)
		}
	}
	f := imitate(t, products["standard"])
	for code, want := range map[string]bool{"not_allowed": true, "invalid_grant": false} {
		f.Token = answerJSON(http.StatusBadRequest, `{"error":"`+code+`"}`)
		p := f.Connect(t, revalidated)
		_, err := p.Exchange(t.Context(), request(), "code", "")
		if _, more := p.FallbackAfter(request(), err); more != want {
			t.Errorf("after %v: %v", err, more)
		}
	}
	if _, more := imitate(t, products["okta"]).Connect(t, revalidated).Fallback(request(), "access_denied"); !more {
		t.Error("a provider that denies scopes")
	}
}

func TestDiscoveryURL(t *testing.T) {
	f := fakeprovider.Start(t)
	asked := make(chan string, 3)
	fake := f.Server.Config.Handler
	f.Server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked <- r.URL.RequestURI()
		r.URL.Path = "/.well-known/openid-configuration"
		fake.ServeHTTP(w, r)
	})
	f.Connect(t, func(c *openid.Config) { c.Profile = "entra" })
	f.Connect(t, func(c *openid.Config) { c.Profile, c.DiscoveryURL = "entra", f.URL+"/elsewhere?a=b" })
	if a, b := <-asked, <-asked; a != "/.well-known/openid-configuration?appid=us" || b != "/elsewhere?a=b" {
		t.Errorf("asked for %s and %s", a, b)
	}
	c := f.Config()
	c.Issuer, c.DiscoveryURL = "https://other.example", f.URL+"/elsewhere"
	p, err := openid.NewProvider(c, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Discover(t.Context()); err == nil || !strings.Contains(err.Error(), "provider reports") {
		t.Errorf("the document of another issuer: %v", err)
	}
}

// Providers name the address differently, refuse scopes, and disagree about client_id beside a Basic header.
func TestDeviceHabits(t *testing.T) {
	const started = `{"device_code":"d","user_code":"A","expires_in":60,"verification_url":"%s"}`
	for name, refuses := range map[string]func(*http.Request) string{
		"nothing": func(*http.Request) string { return "" },
		"a scope": func(r *http.Request) string {
			return map[bool]string{true: "invalid_scope"}[strings.Contains(r.FormValue("scope"), "offline")]
		},
		"client_id": func(r *http.Request) string {
			return map[bool]string{true: "invalid_request"}[r.FormValue("client_id") != ""]
		},
	} {
		f, address, scope := imitate(t, products["standard"]), "https://idp.example/enter", ""
		f.Device = func(w http.ResponseWriter, r *http.Request) {
			scope = r.FormValue("scope")
			if code := refuses(r); code != "" {
				answerJSON(http.StatusBadRequest, `{"error":"`+code+`"}`)(w, r)
				return
			}
			fmt.Fprintf(w, started, address)
		}
		p := f.Connect(t, revalidated)
		a, err := p.AuthorizeDevice(t.Context())
		if err != nil || a.VerificationURI != address || strings.Contains(scope, "offline") == (name == "a scope") {
			t.Errorf("refuses %s: %+v, %v, scope %q", name, a, err, scope)
		}
		address = "javascript:alert(1)"
		if _, err := p.AuthorizeDevice(t.Context()); err == nil {
			t.Errorf("refuses %s: the address %s passes", name, address)
		}
	}
}
