// SPDX-License-Identifier: Apache-2.0

package openid_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

func refreshAs(t *testing.T, p *openid.Provider, subject string) error {
	_, _, err := p.Refresh(t.Context(), openid.Tokens{Refresh: []byte("r")}, session.Identity{Subject: subject})
	return err
}

func TestUserClientOrOutage(t *testing.T) {
	user, client, unclear := openid.ErrGrantRevoked, openid.ErrClientRefused, openid.ErrRequestRefused
	for _, tc := range []struct {
		status int
		body   string
		want   error // nil: an outage
	}{
		{400, `{"error":"invalid_grant"}`, user}, {403, `{"error":"invalid_grant"}`, user},
		{200, `{"error":"invalid_grant"}`, user}, {400, `{"error":"interaction_required"}`, user},
		{400, `{"error":"invalid_request","error_description":"Refresh token is invalid or claimed."}`, user},
		{400, `{"error":"invalid_request","error_description":"Invalid request: missing refresh token"}`, unclear},
		{400, `{"error":"invalid_request"}`, unclear}, {500, `{"error":"invalid_request"}`, unclear},
		{401, `{"error":"invalid_client"}`, client}, {400, `{"error":"unauthorized_client"}`, client},
		{400, `{"error":"invalid_grant","error_description":"Invalid client credentials"}`, client},
		{400, `{"error":"invalid_grant","error_description":"Session doesn't have required client"}`, user},
		{401, `Unauthorized`, client}, {403, `<html>`, nil}, {503, ``, nil}, {429, `{"error":"invalid_request"}`, nil},
		{400, `{"error":"temporarily_unavailable"}`, nil}, {200, `{}`, nil},
	} {
		f := fakeprovider.Start(t)
		f.Token = answerJSON(tc.status, tc.body)
		p := f.Connect(t)
		err := refreshAs(t, p, "alice")
		for _, kind := range []error{user, client, unclear} {
			if err == nil || errors.Is(err, kind) != (kind == tc.want) {
				t.Errorf("%d %s: %v, want %v", tc.status, tc.body, err, tc.want)
			}
		}
		if loud := tc.want == client || tc.want == unclear; (p.Problem() != nil) != loud {
			t.Errorf("%d %s: problem %v", tc.status, tc.body, p.Problem())
		}
		f.Token = func(w http.ResponseWriter, _ *http.Request) { fakeprovider.WriteTokens(w, 1, "") }
		if err := refreshAs(t, p, "alice"); err != nil || p.Problem() != nil {
			t.Errorf("afterwards: %v, problem %v", err, p.Problem())
		}
	}
}

// Where an unknown token and a bad request get the same answer, it counts against one user until a refresh works again.
func TestBareRefusalDoesNotHitEverybody(t *testing.T) {
	f := fakeprovider.Start(t)
	p := f.Connect(t, func(c *openid.Config) { c.Profile = "dex" })
	for _, step := range []struct {
		subject string
		want    error
	}{{"alice", openid.ErrGrantRevoked}, {"bob", openid.ErrRequestRefused}, {"alice", openid.ErrGrantRevoked},
		{"carol", nil}, {"bob", openid.ErrGrantRevoked}} {
		if f.Token = answerJSON(500, `{"error":"invalid_request"}`); step.want == nil {
			f.Token = func(w http.ResponseWriter, _ *http.Request) { fakeprovider.WriteTokens(w, 1, "") }
		}
		if err := refreshAs(t, p, step.subject); !errors.Is(err, step.want) {
			t.Errorf("%s: %v, want %v", step.subject, err, step.want)
		}
	}
}

func TestRetryAfter(t *testing.T) {
	for value, want := range map[string]int{
		"60": 1, time.Now().Add(time.Hour).UTC().Format(http.TimeFormat): 1, "99999999999999": 1, "0": 2, "soon": 2,
		"-5": 2,
	} {
		f, requests := fakeprovider.Start(t), 0
		f.Token = func(w http.ResponseWriter, _ *http.Request) {
			requests++
			w.Header().Set("Retry-After", value)
			w.WriteHeader(http.StatusTooManyRequests)
		}
		p := f.Connect(t)
		if refreshAs(t, p, "alice") == nil || refreshAs(t, p, "bob") == nil || requests != want {
			t.Errorf("%s: %d requests, want %d", value, requests, want)
		}
	}
}

// A busy userinfo endpoint must not keep the agent from learning that a user is disabled.
func TestRetryAfterOfUserInfo(t *testing.T) {
	f, requests := imitate(t, product{}), 0
	f.UserInfo = func(w http.ResponseWriter, _ *http.Request) {
		requests++
		w.Header().Set("Retry-After", "600")
		w.WriteHeader(http.StatusTooManyRequests)
	}
	f.Token = func(w http.ResponseWriter, _ *http.Request) { fakeprovider.WriteTokens(w, 1, "") }
	p := f.Connect(t)
	if refreshAs(t, p, "alice") == nil || refreshAs(t, p, "carol") == nil || requests != 1 {
		t.Errorf("%d requests", requests)
	}
	f.Token = answerJSON(400, `{"error":"invalid_grant"}`)
	if err := refreshAs(t, p, "bob"); !errors.Is(err, openid.ErrGrantRevoked) {
		t.Error(err)
	}
}

func keyInPEM(t *testing.T, key any) []byte {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

func TestClientAssertions(t *testing.T) {
	_, key, _ := ed25519.GenerateKey(nil)
	f := fakeprovider.Start(t)
	for name, want := range map[string][2]string{ // the audience, and client_id
		"standard": {f.URL + "/token", "us"}, "auth0": {f.URL, "us"}, "okta": {f.URL + "/device", ""},
	} {
		f.Device = func(w http.ResponseWriter, r *http.Request) {
			claims, err := jose.Unverified(r.FormValue("client_assertion"))
			audience, _ := claims.Text("aud")
			if _, _, basic := r.BasicAuth(); err != nil || basic ||
				[2]string{audience, r.FormValue("client_id")} != want {
				t.Errorf("%s: %v, audience %q, %v", name, r.Form, audience, err)
			}
			answerJSON(400, `{"error":"invalid_client"}`)(w, r)
		}
		p := f.Connect(t, func(c *openid.Config) { c.Profile, c.ClientSecret, c.ClientKey = name, "", keyInPEM(t, key) })
		if _, err := p.AuthorizeDevice(t.Context()); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
	weak, _ := rsa.GenerateKey(rand.Reader, 1024)
	for _, bad := range [][]byte{nil, []byte("a secret"), keyInPEM(t, weak),
		append(keyInPEM(t, key), "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"...)} {
		if _, err := jose.NewAssertionSigner(bad, ""); err == nil {
			t.Errorf("%.30q passes as a key", bad)
		}
	}
}
