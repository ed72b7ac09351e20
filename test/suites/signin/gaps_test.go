// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// deployWith is deploy for an echo service, with a change to the options of the provider. It returns alice, too.
func deployWith(t *testing.T, change func(*oidc.Options), provider, extra string) (*sso.Deployment, *sso.User) {
	t.Helper()
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	d := &sso.Deployment{Options: sso.ProviderOptions(gateway)}
	change(&d.Options)
	d.Provider = oidc.Start(t, d.Options)
	d.Config = harness.Config{Gateway: gateway, Extra: sso.ProviderYAML(t, d.Provider.Issuer, provider, extra),
		Services: fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n", peers.StartEcho(t))}
	d.Agent = harness.Start(t, d.Config)
	return d, keepCookies(t, sso.NewUser(t, d.Agent, "alice"))
}

// A client that may not have offline_access still signs in. The operator learns that nothing can revoke the sessions.
func TestRefusedScope(t *testing.T) {
	t.Parallel()
	d, alice := deployWith(t, func(o *oidc.Options) { o.Clients[0]["scope"] = "openid profile email" }, "", "")
	alice.MustLogin(t)
	if alice.Browser.Passwords != 1 {
		t.Errorf("%d passwords", alice.Browser.Passwords)
	}
	for _, command := range []string{"status", "doctor"} {
		if r := d.Agent.Curfew(t, command); !strings.Contains(r.Stdout, "1 session is not being revalidated") {
			t.Errorf("%s: %+v", command, r)
		}
	}
	if metrics := d.Agent.Metrics(t); !strings.Contains(metrics, `curfew_sessions_unrevocable{provider="corp"} 1`) {
		t.Errorf("metrics:\n%s", metrics)
	}
	checks, code := trySignIn(t, alice)
	if code != 3 || checks["sign-in"].OK || checks["refresh"].OK || !checks["groups"].OK ||
		checks["disabled user"].Detail != "keeps access for up to 12h" {
		t.Errorf("exit code %d: %+v", code, checks)
	}

	d.Reconfigure(t, "client_id:", "require_refresh_token: true, client_id:")
	bob := sso.NewUser(t, d.Agent, "bob")
	if r := bob.Login(t); r.Code == 0 {
		t.Errorf("a sign-in without a refresh token: %+v", r)
	}
	sso.WaitForText(t, "require_refresh_token", func() harness.Result { return harness.Result{Stdout: d.Agent.Log()} })
}

// A wrong secret is a problem at once, and ends no session within the grace time.
func TestExpiredSecret(t *testing.T) {
	t.Parallel()
	d, alice := deployWith(t, func(*oidc.Options) {}, ", revalidate: {every: 1s}", "")
	alice.MustLogin(t)
	status := func() harness.Result { return d.Agent.Curfew(t, "status") }
	wrong := "client_secret_file: " + sso.SecretFile(t, "expired") + ", revalidate: {every: 1s}}\n#"
	d.Reconfigure(t, "client_secret_file:", wrong)
	sso.WaitForText(t, "rejected the agent's client: the provider responded with 401: invalid_client", status)
	sso.WaitForText(t, "run `curfew extend` to renew it", func() harness.Result { return alice.Curfew(t, "status") })
	d.Reconfigure(t, wrong, "client_secret_file:")
	waitRevalidations(t, d.Agent, 1)
	if r := status(); strings.Contains(r.Stdout, "problem") {
		t.Errorf("with the right secret: %+v", r)
	}
	if r := alice.Curfew(t, "status"); r.Code != 0 || r.Stderr != "" {
		t.Errorf("the session: %+v", r)
	}
}

// A mistake in discovery_url shows at the reload, not at the next restart.
func TestWrongDiscoveryURL(t *testing.T) {
	t.Parallel()
	d, alice := deployWith(t, func(*oidc.Options) {}, "", "")
	alice.MustLogin(t)
	d.Reconfigure(t, "client_id:", "discovery_url: '"+d.Provider.Issuer+"/nowhere', client_id:")
	sso.WaitForText(t, "earlier discovery document", func() harness.Result { return d.Agent.Curfew(t, "status") })
}

// A trial does not take SCIM for a way to end sessions until a provisioned user matches the sign-in.
func TestTrialWithSCIM(t *testing.T) {
	t.Parallel()
	token := strings.Repeat("t0ken-", 8)
	d, alice := deployWith(t, func(*oidc.Options) {}, ", scopes: [profile]",
		"scim: [{name: hr, issuer: 'ISSUER', token_file: "+sso.SecretFile(t, token)+"}]")
	for _, want := range []bool{false, true} {
		if checks, _ := trySignIn(t, alice); checks["disabled user"].OK != want || checks["refresh"].OK {
			t.Errorf("provisioned: %v; %+v", want, checks)
		}
		d.Agent.Do(t, harness.Request{Method: "POST", Path: "/scim/v2/hr/Users", Token: token,
			ContentType: "application/scim+json", Body: `{"userName":"alice"}`})
	}
}

// A single agent loses the key of its tokens in a reboot. Its sessions end after every and grace, with a warning.
func TestRevalidationAfterAReboot(t *testing.T) {
	t.Parallel()
	d, alice := deployWith(t, func(*oidc.Options) {}, ", revalidate: {every: 1s, grace: 1h}", "")
	alice.MustLogin(t)
	bob := keepCookies(t, sso.NewUser(t, d.Agent, "bob"))
	bob.MustLogin(t)
	d.Agent.Stop(t)
	kit.Check(t, os.RemoveAll(d.Agent.RunDir()))
	d.Agent.Run(t)
	sso.WaitForText(t, "run `curfew extend` to renew it", func() harness.Result { return alice.Curfew(t, "status") })
	sso.WaitForText(t, "2 sessions are overdue", func() harness.Result { return d.Agent.Curfew(t, "status") })
	if r := alice.SignIn(t, "extend", "--no-browser"); r.Code != 0 {
		t.Fatalf("extend: %+v", r)
	}
	d.Reconfigure(t, "grace: 1h", "grace: 5s")
	sso.WaitForText(t, "not-revalidated", func() harness.Result { return bob.Curfew(t, "status") })
	if r := alice.Curfew(t, "status"); r.Code != 0 {
		t.Errorf("the extended session: %+v", r)
	}
}

// An address that the provider has not verified gives nothing, but still finds its user for a kill.
func TestUnverifiedAddress(t *testing.T) {
	t.Parallel()
	d, alice := deployWith(t, func(o *oidc.Options) {
		o.Users["alice"] = oidc.Claims{"email": "carol@example.com", "email_verified": false}
	}, ", revalidate: {every: 1s}", `admins: [{allow: 'identity.email == "carol@example.com"', roles: [view]}]`)
	alice.MustLogin(t)
	list := func() harness.Result { return alice.Curfew(t, "sessions", "--agent", d.Agent.Gateway) }
	if r := list(); r.Code == 0 || !strings.Contains(r.Stderr, "trust_unverified_email") {
		t.Errorf("as an administrator: %+v", r)
	}
	if res, r := d.Agent.KillJSON(t, "--subject", "carol@example.com", "--dry-run"); len(res.Sessions) != 1 {
		t.Errorf("kill: %+v", r)
	}
	d.Reconfigure(t, "client_id:", "trust_unverified_email: true, client_id:")
	sso.WaitForText(t, "carol@example.com", func() harness.Result { return harness.Result{Stdout: list().Stdout} })
}

// A real provider accepts the client's assertions: for the code, for a refresh and for a revocation.
func TestPrivateKeyJWT(t *testing.T) {
	t.Parallel()
	key := kit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
	der := kit.Must(x509.MarshalPKCS8PrivateKey(key))(t)
	point := kit.Must(key.PublicKey.Bytes())(t)
	text := base64.RawURLEncoding.EncodeToString
	d, alice := deployWith(t, func(o *oidc.Options) {
		o.Clients[0]["token_endpoint_auth_method"] = "private_key_jwt"
		o.Clients[0]["jwks"] = map[string]any{"keys": []any{map[string]any{
			"kty": "EC", "crv": "P-256", "kid": "one", "x": text(point[1:33]), "y": text(point[33:])}}}
	}, "", "")
	if checks, code := trySignIn(t, alice); code != 1 || !strings.Contains(checks["sign-in"].Detail, "invalid_client") {
		t.Errorf("with a secret: exit code %d, %+v", code, checks)
	}
	file := sso.SecretFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})))
	d.Reconfigure(t, "client_secret_file:", "client_key_file: "+file+", client_key_id: one, revalidate: {every: 1s}}\n#")
	alice.MustLogin(t)
	waitRevalidations(t, d.Agent, 1)
	if r := alice.Curfew(t, "logout", "-o", "json"); !strings.Contains(r.Stdout, `"revoked": true`) {
		t.Errorf("logout: %+v", r)
	}
}
