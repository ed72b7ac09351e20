// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/lemonldap"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// realProvider is a provider with its default rules for claims and tokens. Its users alice and bob are in dba.
type realProvider struct {
	issuer, profile string
	advice          string // that setup must give, because the registration follows it
	leaveGroups     func(user string)
	disable         func(user string)
	ignoresPrompt   time.Duration // for so long after a sign-in, prompt=login asks for no password
}

func startLemonLDAP(t *testing.T, redirectURL string) realProvider {
	p := lemonldap.Start(t, lemonldap.Client{ID: "curfew", Secret: "s3cret", RedirectURL: redirectURL,
		Options: map[string]any{"AllowOffline": 1}})
	p.AddUser(t, "alice", "dba; staff")
	p.AddUser(t, "bob", "dba")
	return realProvider{p.Issuer, "lemonldap", "Allow offline access",
		func(user string) { p.SQL(t, "update users set teams = '' where login = ?", user) },
		func(user string) { p.SQL(t, "delete from users where login = ?", user) },
		6 * time.Second} // portalForceAuthnInterval, in whole seconds
}

func startOIDCProvider(t *testing.T, redirectURL string) realProvider {
	p := oidc.Start(t, oidc.Options{Plain: true, Clients: []oidc.Client{oidc.WebClient("curfew", "s3cret", redirectURL)},
		Users: map[string]oidc.Claims{
			"alice": {"email": "alice@example.com", "groups": []string{"dba", "staff"}},
			"bob":   {"email": "bob@example.com", "groups": []string{"dba"}}}})
	return realProvider{p.Issuer, "standard", "refresh_token grant type",
		func(user string) { kit.Check(t, p.SetClaims(user, oidc.Claims{"email": user + "@example.com"})) },
		func(user string) { kit.Check(t, p.Disable(user)) }, 0}
}

// setUp starts an agent with the provider that curfew setup writes. Only the interval of revalidation is shorter.
func setUp(t *testing.T, gateway string, p realProvider, every time.Duration) *harness.Agent {
	t.Helper()
	dir, upstream := t.TempDir(), peers.Postgres(t)
	operator := harness.NewLaptop(t)
	r := operator.Curfew(t, "setup", "--config", filepath.Join(dir, "curfew.yaml"), "--url", "https://"+gateway,
		"--issuer", p.issuer, "--client-id", "curfew", "--client-secret-file", sso.SecretFile(t, "s3cret"), "--dry-run",
		"--service", "name=db,protocol=postgres,upstream="+upstream, "--allow", `"dba" in identity.groups`)
	written := regexp.MustCompile(`(?s)(providers:.*)services:\n(.*)`).FindStringSubmatch(r.Stdout)
	if r.Code != 0 || written == nil || !strings.Contains(r.Stdout, "profile "+p.profile) ||
		!strings.Contains(r.Stdout, p.advice) {
		t.Fatalf("setup: %+v", r)
	}
	providers := strings.Replace(written[1], "file: client-secret", "file: "+sso.SecretFile(t, "s3cret"), 1)
	return harness.Start(t, harness.Config{Gateway: gateway, Services: written[2],
		Extra: fmt.Sprintf("%s    revalidate: {every: %s}\n", providers, every)})
}

// keepCookies gives a user one browser for all sign-ins.
func keepCookies(t testing.TB, u *sso.User) *sso.User {
	u.Browser = oidc.NewBrowser(u.Name, u.Agent.Roots(t))
	u.Visit = func(t testing.TB, link string) {
		if page, err := u.Browser.Walk(t.Context(), link, nil); err != nil || page.Status != 200 {
			t.Fatalf("the browser ended at %s: %d, %v\n%s", page.URL, page.Status, err, page.Body)
		}
	}
	return u
}

// trySignIn runs curfew doctor --sign-in with the user's browser, and returns the checks by name.
func trySignIn(t *testing.T, u *sso.User) (checks map[string]api.Check, code int) {
	t.Helper()
	cmd := u.Command(t, "--socket", u.Agent.Socket, "doctor", "--sign-in", "-o", "json")
	cmd.Env = append(cmd.Env, "BROWSER=")
	r := u.Watch(t, cmd, func(line string) {
		if link := sso.StartLink.FindString(line); link != "" {
			page, err := u.Browser.Walk(t.Context(), link, nil)
			if err != nil || !strings.Contains(page.Body, "Trial sign-in") {
				t.Fatalf("the browser ended at %s: %v\n%s", page.URL, err, page.Body)
			}
		}
	})

	var trial api.Trial
	kit.Check(t, json.NewDecoder(strings.NewReader(r.Stdout)).Decode(&trial))
	checks = map[string]api.Check{}
	for _, c := range trial.Checks {
		checks[c.Name] = c
		if !c.OK && c.Hint == "" {
			t.Errorf("a gap without a remedy: %+v", c)
		}
	}
	return checks, r.Code
}

var revalidated = regexp.MustCompile(`result="revalidated"} (\d+)`)

// waitRevalidations waits until providers have confirmed n more sessions at an agent.
func waitRevalidations(t *testing.T, a *harness.Agent, n int) {
	t.Helper()
	count := func() (n int) {
		if m := revalidated.FindStringSubmatch(a.Metrics(t)); m != nil {
			_, _ = fmt.Sscan(m[1], &n)
		}
		return n
	}
	want := count() + n
	harness.Eventually(t, "revalidations", func() error {
		if have := count(); have < want {
			return fmt.Errorf("%d of %d", have, want)
		}
		return nil
	})
}

// Real providers with their defaults, and the configuration of curfew setup: groups arrive, the sessions of one person
// do not end each other, and the provider's word ends access.
func TestProvidersWithTheirDefaults(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	for name, start := range map[string]func(*testing.T, string) realProvider{
		"LemonLDAP": startLemonLDAP, "oidc-provider": startOIDCProvider,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
			p := start(t, "https://"+gateway+"/callback/sso")
			a := setUp(t, gateway, p, time.Second)
			alice := keepCookies(t, sso.NewUser(t, a, "alice"))
			bob := keepCookies(t, sso.NewUser(t, a, "bob"))
			alice.MustLogin(t)
			asksAgain := time.After(p.ignoresPrompt)
			hers := alice.Psql(t)
			survives := func(what string) {
				t.Helper()
				waitRevalidations(t, a, 4)
				if r := alice.Curfew(t, "status"); r.Code != 0 {
					t.Fatalf("after %s: %+v", what, r)
				}
			}
			<-asksAgain
			if r := alice.SignIn(t, "extend", "--no-browser"); r.Code != 0 {
				t.Fatalf("extend: %+v", r)
			}
			survives("extend")
			hers.MustRun(t)

			laptop := sso.NewUser(t, a, "alice")
			laptop.Visit = alice.Visit
			laptop.MustLogin(t)
			if r := laptop.Curfew(t, "logout"); r.Code != 0 || !strings.Contains(r.Stdout, "another of your sessions") {
				t.Errorf("logout: %+v", r)
			}
			survives("the logout of another session")
			checkTrial(t, alice)
			survives("a trial")
			alice.MustLogin(t)
			survives("a second sign-in")

			bob.MustLogin(t)
			hers, his := alice.Psql(t), bob.Psql(t)
			p.leaveGroups("bob")
			his.MustEnd(t)
			hers.MustRun(t)
			p.disable("alice")
			hers.MustEnd(t)
			if r := alice.Curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "the grant was revoked") {
				t.Errorf("status of a disabled user: %+v", r)
			}
			if strings.Contains(a.Log(), "session not revalidated") {
				t.Errorf("the first refresh after a change did not decide:\n%s", a.Log())
			}
		})
	}
}

func checkTrial(t *testing.T, alice *sso.User) {
	t.Helper()
	before, passwords := alice.Agent.MustCurfew(t, "sessions", "-o", "json").Stdout, alice.Browser.Passwords
	checks, code := trySignIn(t, alice)
	for name, want := range map[string]string{"names": "alice@example.com", "groups": "dba, staff", "services": "db",
		"roles": "none", "refresh": "works", "authenticates again": "on request", "disabled user": "up to 1s,"} {
		if c := checks[name]; !c.OK || c.Untested != (name == "disabled user") || !strings.Contains(c.Detail, want) {
			t.Errorf("%s: %+v, want %q", name, c, want)
		}
	}
	if code != 0 || alice.Browser.Passwords != passwords+1 {
		t.Errorf("exit code %d after %d passwords", code, alice.Browser.Passwords-passwords)
	}
	ids := regexp.MustCompile(`"id": *"\w+"`)
	after := alice.Agent.MustCurfew(t, "sessions", "-o", "json").Stdout
	if !slices.Equal(ids.FindAllString(before, -1), ids.FindAllString(after, -1)) {
		t.Errorf("the trial has changed the sessions:\n%s\n%s", before, after)
	}
}
