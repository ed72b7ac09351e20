// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"cmp"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// startStrict starts a provider with a certificate of its own and further audiences. It sends groups and refresh
// tokens only for their scopes, and refuses one scope.
func startStrict(t *testing.T, refused string) *httptest.Server {
	f := fakeprovider.Start(t)
	f.Discovery = func(d fakeprovider.Object) { d["scopes_supported"] = []string{"groups", "offline_access"} }
	f.Token = func(w http.ResponseWriter, r *http.Request) {
		grant := cmp.Or(r.FormValue("code"), r.FormValue("refresh_token"))
		nonce, scopes, _ := strings.Cut(grant, " ")
		answer := fakeprovider.Object{"access_token": "a", "id_token": f.IDToken(t, nonce, func(c fakeprovider.Object) {
			c["aud"] = []string{"0123", "curfew", "7@project"}
			c["azp"] = "curfew"
			if strings.Contains(scopes, "groups") {
				c["groups"] = "dba"
			}
		})}
		if strings.Contains(scopes, "offline_access") {
			answer["refresh_token"] = grant
		}
		fmt.Fprint(w, fakeprovider.JSON(t, answer))
	}

	mux := http.NewServeMux()
	mux.Handle("/", f.Server.Config.Handler)
	mux.HandleFunc("/auth", func(w http.ResponseWriter, r *http.Request) {
		answer := url.Values{"code": {r.FormValue("nonce") + " " + r.FormValue("scope")}}
		if strings.Contains(r.FormValue("scope"), refused) {
			answer = url.Values{"error": {"invalid_scope"}, "error_description": {"Not for you: \x1b" + refused}}
		}
		answer.Set("state", r.FormValue("state"))
		http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+answer.Encode(), http.StatusFound)
	})
	server := httptest.NewTLSServer(mux)
	t.Cleanup(server.Close)
	f.URL = server.URL
	return server
}

// An operator who only pastes what the hints print gets from a refused certificate to groups and revalidation.
func TestHintsAboutAProviderWork(t *testing.T) {
	t.Parallel()
	for refused, want := range map[string]string{
		"nothing":        "[profile, email, offline_access, groups]",
		"email":          "[groups, offline_access]",
		"offline_access": "[profile, email, groups]",
	} {
		t.Run("it refuses "+refused, func(t *testing.T) {
			t.Parallel()
			p := startStrict(t, refused)
			d := &sso.Deployment{Config: harness.Config{Gateway: fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t)),
				Services: fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n", peers.StartEcho(t)),
				Extra:    sso.ProviderYAML(t, p.URL, "", "")}}
			d.Agent = harness.Start(t, d.Config)

			alice := keepCookies(t, sso.NewUser(t, d.Agent, "alice"))
			roots := d.Agent.Roots(t).Clone()
			roots.AddCert(p.Certificate())
			alice.Browser = oidc.NewBrowser("alice", roots)

			status := func() harness.Result { return d.Agent.Curfew(t, "status") }
			sso.WaitForText(t, "ca_file", status)
			if r := d.Agent.Curfew(t, "doctor", "--sign-in"); !strings.Contains(r.Stderr, "ca_file") {
				t.Errorf("doctor: %+v", r)
			}
			if r := alice.Login(t); !strings.Contains(r.Stderr, "certificate from provider") {
				t.Errorf("login: %+v", r)
			}

			ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Certificate().Raw})
			d.Reconfigure(t, "client_id:", "ca_file: "+sso.SecretFile(t, string(ca))+", client_id:")
			kit.Eventually(t, "discovery", func() bool { return !strings.Contains(status().Stdout, "no one can sign in") })

			checks, _ := trySignIn(t, alice)
			if refused == "email" {
				if c := checks["sign-in"]; !strings.Contains(c.Detail, "Not for you: email") {
					t.Errorf("the provider's description is missing: %+v", c)
				}
				paste(t, d, "scopes", checks["sign-in"].Hint)
				checks, _ = trySignIn(t, alice)
			}
			paste(t, d, "trusted_audiences", checks["sign-in"].Hint)
			checks, _ = trySignIn(t, alice)
			paste(t, d, "scopes", checks["groups"].Hint)

			alice.MustLogin(t)
			advice := status().Stdout
			if strings.Contains(advice, "delete") {
				t.Errorf("status takes the hint back:\n%s", advice)
			}
			if refused == "email" {
				paste(t, d, "scopes", advice)
			}

			checks, _ = trySignIn(t, alice)
			works := checks["sign-in"].OK && checks["groups"].OK && checks["refresh"].OK == (refused != "offline_access")
			if !works || !strings.Contains(d.Config.Extra, "scopes: "+want) {
				t.Errorf("%+v with\n%s", checks, d.Config.Extra)
			}
		})
	}
}

// paste replaces a setting of the provider by the one in a hint.
func paste(t *testing.T, d *sso.Deployment, key, hint string) {
	t.Helper()
	setting := regexp.MustCompile(key + `: \[.*?\]`)
	line := setting.FindString(hint)
	if line == "" {
		t.Fatalf("no %s in %q", key, hint)
	}

	if old := setting.FindString(d.Config.Extra); old != "" {
		d.Reconfigure(t, old, line)
	} else {
		d.Reconfigure(t, "client_id:", line+", client_id:")
	}
}
