// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// A webhook, a SCIM directory and a security event can each end the connections of one user. Requests with a wrong token end none.
func TestSignals(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	issuer := harness.NewIssuer(t)
	token := strings.Repeat("t0ken-", 8)
	kit.WriteFile(t, filepath.Join(dir, "token"), token)
	keys := httptest.NewServer(jwt.Serve(issuer.Key))
	t.Cleanup(keys.Close)
	issuer.Keys = fmt.Sprintf("jwks_uri: %q", keys.URL)
	r := newRig(t, issuer.YAML()+fmt.Sprintf(`
webhooks: [{name: siem, token_file: %[1]s/token}]
scim: [{name: directory, issuer: '%[3]s', token_file: %[1]s/token, user_name: subject}]
signals: [{name: idp, issuer: '%[3]s', audience: curfew, jwks_uri: '%[2]s', token_file: %[1]s/token}]
`, dir, keys.URL, issuer.URL))
	event := issuer.Key.SignEvent(t, jwt.Event{Issuer: issuer.URL, Subject: "cleo", Type: "session-revoked"})
	for _, tc := range []struct {
		user, method, path, kind, body string
		want                           int
	}{
		{"ann", "POST", "/v1/kill", "application/json", `{"subject":"ann","reason":"laptop stolen"}`, http.StatusOK},
		{"ben", "PATCH", "/scim/v2/directory/Users/", "application/scim+json",
			`{"schemas":["urn:ietf:params:scim:api:messages:2.0:PatchOp"],"Operations":[{"op":"replace","path":"active","value":false}]}`, http.StatusOK},
		{"cleo", "POST", "/v1/signals/idp", "application/secevent+jwt", event, http.StatusAccepted},
	} {
		t.Run(tc.path, func(t *testing.T) {
			theirs, others := signedIn(t, r, issuer, tc.user), signedIn(t, r, issuer, tc.user+"-other")
			cut, stays := mustConnect(t, r.addr, theirs), mustConnect(t, r.addr, others)
			path := tc.path
			if tc.method == "PATCH" {
				path += scimID(t, r, tc.path, tc.user, token)
			}
			if code, body := r.Do(t, harness.Request{Method: tc.method, Path: path, ContentType: tc.kind, Body: tc.body, Token: "another" + token}); code != http.StatusUnauthorized && code != http.StatusBadRequest {
				t.Errorf("with a wrong token: %d %s", code, body)
			}
			if err := probe.Echo(cut); err != nil {
				t.Fatalf("a request with a wrong token ended the connection: %v", err)
			}
			if code, body := r.Do(t, harness.Request{Method: tc.method, Path: path, ContentType: tc.kind, Body: tc.body, Token: token}); code != tc.want {
				t.Fatalf("%d %s", code, body)
			}
			mustAbort(t, cut)
			mustRefuse(t, r.addr, theirs)
			if err := probe.Echo(stays); err != nil {
				t.Errorf("another user's connection: %v", err)
			}
		})
	}
}

// The tokens of these users have no sid, so no session has the ID in the events.
func TestAnEventForAnUnnamedSessionEndsThoseOfItsUser(t *testing.T) {
	t.Parallel()
	issuer := harness.NewIssuer(t)
	keys := httptest.NewServer(jwt.Serve(issuer.Key))
	t.Cleanup(keys.Close)
	token := strings.Repeat("t0ken-", 8)
	r := newRig(t, issuer.YAML()+fmt.Sprintf("signals: [{name: idp, issuer: %q, audience: curfew, jwks_uri: %q, token_file: %q}]\n",
		issuer.URL, keys.URL, kit.TempFile(t, "token", token)))
	stays := mustConnect(t, r.addr, signedIn(t, r, issuer, "bystander"))

	for i, kind := range []string{"session-revoked", "credential-change", "token-claims-change"} {
		for _, format := range []string{"iss_sub", "email"} {
			user := fmt.Sprint(format, i)
			address := user + "@example.com"
			laptop := r.NewLaptop(t)
			laptop.SignInWithToken(t, r.Gateway, issuer.Token(t, user, map[string]any{"email": address}))
			conn := mustConnect(t, r.addr, laptop.Credentials(t))

			event := issuer.Key.SignEvent(t, jwt.Event{Issuer: issuer.URL, Subject: user, Type: kind, SubID: map[string]any{
				"format":  "complex",
				"user":    map[string]any{"format": format, "iss": issuer.URL, "sub": user, "email": address},
				"session": map[string]any{"format": "opaque", "id": "session-of-" + user},
			}})
			request := harness.Request{Method: "POST", Path: "/v1/signals/idp", ContentType: "application/secevent+jwt",
				Body: event, Token: token}
			if code, body := r.Do(t, request); code != http.StatusAccepted {
				t.Fatalf("%s by %s: %d %s", kind, format, code, body)
			}
			mustAbort(t, conn)
		}
	}
	probe.MustWork(t, stays)
}

// kill sends a kill that matches no session to the webhook and returns the status.
func (r *rig) kill(t *testing.T, token string) int {
	t.Helper()
	code, _ := r.Do(t, harness.Request{Method: "POST", Path: "/v1/kill", ContentType: "application/json", Body: `{"subject":"nobody"}`, Token: token})
	return code
}

// signedIn signs a machine in and returns its credentials.
func signedIn(t *testing.T, r *rig, issuer *harness.Issuer, subject string) harness.Credentials {
	t.Helper()
	m := r.NewLaptop(t)
	m.SignInWithToken(t, r.Gateway, issuer.Token(t, subject, nil))
	return m.Credentials(t)
}

// scimID provisions a user, and returns the ID that a look-up then finds.
func scimID(t *testing.T, r *rig, path, user, token string) string {
	t.Helper()
	r.Do(t, harness.Request{Method: "POST", Path: path[:len(path)-1], ContentType: "application/scim+json",
		Token: token, Body: `{"userName":"` + user + `"}`})
	code, body := r.Do(t, harness.Request{Method: "GET", Path: path[:len(path)-1] + "?filter=userName%20eq%20%22" + user + "%22", Token: token})
	var list struct{ Resources []struct{ ID string } }
	if err := json.Unmarshal([]byte(body), &list); err != nil || code != http.StatusOK || len(list.Resources) != 1 {
		t.Fatalf("find %s: %d %s", user, code, body)
	}
	return list.Resources[0].ID
}
