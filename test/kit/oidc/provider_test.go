// SPDX-License-Identifier: Apache-2.0

//go:build unix

package oidc

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// TestProvider checks the functions of the provider that other tests rely on.
func TestProvider(t *testing.T) {
	t.Parallel()
	logouts := make(chan string, 4)
	rp := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { logouts <- r.PostFormValue("logout_token") }))
	t.Cleanup(rp.Close)
	c := WebClient("us", "s", rp.URL+"/callback")
	c["backchannel_logout_uri"], c["backchannel_logout_session_required"] = rp.URL+"/logout", true
	p := Start(t, Options{Clients: []Client{c}, Users: map[string]Claims{"alice": {"groups": []string{"dba"}}}})
	b := NewBrowser("alice", nil)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	refresh := signIn(ctx, t, p, b, rp.URL+"/callback")
	if active, err := p.Active(ctx, "us", "s", refresh); !active || err != nil {
		t.Errorf("a new refresh token is active: %v, %v", active, err)
	}
	kit.Check(t, p.Revoke(ctx, "us", "s", refresh))
	if code, err := p.Refresh(ctx, "us", "s", refresh); code != "invalid_grant" || err != nil {
		t.Errorf("refresh with a revoked token: %q, %v", code, err)
	}

	signIn(ctx, t, p, b, rp.URL+"/callback")
	kit.Check(t, b.SignOut(ctx, p))
	select {
	case tok := <-logouts: // requires that the provider allows requests to loopback
		if strings.Count(tok, ".") != 2 {
			t.Errorf("logout token %q", tok)
		}
	case <-ctx.Done():
		t.Error("no back-channel logout")
	}
}

// signIn runs a code flow and returns the refresh token.
func signIn(ctx context.Context, t *testing.T, p *Provider, b *Browser, redirect string) string {
	t.Helper()
	verifier := strings.Repeat("v", 43)
	sum := sha256.Sum256([]byte(verifier))
	q := url.Values{"client_id": {"us"}, "response_type": {"code"}, "redirect_uri": {redirect},
		"scope": {"openid offline_access"}, "prompt": {"consent"},
		"state": {"x"}, "code_challenge": {base64.RawURLEncoding.EncodeToString(sum[:])}, "code_challenge_method": {"S256"}}
	page, err := b.Walk(ctx, p.Issuer+"/auth?"+q.Encode(), func(u *url.URL) bool { return u.Path == "/callback" })
	if err != nil || page.URL.Query().Get("code") == "" {
		t.Fatalf("the walk ended at %v: %d %s, %v", page.URL, page.Status, page.Body, err)
	}
	form := url.Values{"grant_type": {"authorization_code"}, "code": {page.URL.Query().Get("code")}, "redirect_uri": {redirect}, "code_verifier": {verifier}}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.Issuer+"/token", strings.NewReader(form.Encode()))
	kit.Check(t, err)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.SetBasicAuth("us", "s")
	resp := kit.Must(http.DefaultClient.Do(req))(t)
	defer resp.Body.Close()
	var tokens struct {
		Refresh string `json:"refresh_token"`
		Error   string `json:"error_description"`
	}
	if err := json.NewDecoder(resp.Body).Decode(&tokens); err != nil || tokens.Refresh == "" {
		t.Fatalf("no refresh token: %s, %v", tokens.Error, err)
	}
	return tokens.Refresh
}
