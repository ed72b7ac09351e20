// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// The user, as the provider knows her.
const (
	subject = "00u1qz7Xk|ü"
	email   = "Zoë.O'Neill@corp.test"
)

// site is an agent with a provider and an echo service.
type site struct {
	*harness.Agent
	provider *fakeprovider.Provider
}

func startSite(t *testing.T, c harness.Config) *site {
	t.Helper()
	return startSiteWith(t, c, startProvider(t))
}

func startProvider(t *testing.T) *fakeprovider.Provider {
	p := fakeprovider.Start(t)
	var issued atomic.Int64
	p.Token = func(w http.ResponseWriter, r *http.Request) { // the code is the nonce: see browse
		n := int(issued.Add(1))
		fakeprovider.WriteTokens(w, n, p.IDToken(t, r.FormValue("code"), func(c fakeprovider.Object) {
			c["sub"], c["name"], c["email"], c["email_verified"] = subject, "Zoë O'Neill", email, true
			c["groups"], c["acr"], c["amr"] = []string{"DB admins"}, "gold", []string{"pwd", "otp"}
			c["auth_time"], c["sid"] = time.Now().Unix(), "sid-1"
		}))
	}
	return p
}

func startSiteWith(t *testing.T, c harness.Config, p *fakeprovider.Provider) *site {
	t.Helper()
	var echo string
	if c.Host == nil {
		echo = peers.StartEcho(t)
	} else {
		l := kit.Must(c.Host.Listen("127.0.0.1:9001"))(t)
		peers.Serve(t, l, peers.Echo)
		echo = l.Addr().String()
	}

	c.Extra += fmt.Sprintf("bind_address: {enabled: true}\nproviders: [{name: corp, issuer: %q, client_id: %s}]",
		p.URL, fakeprovider.ClientID)
	c.Services += fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n", echo)
	s := &site{harness.Start(t, c), p}
	harness.Eventually(t, "the provider", func() error {
		_, body := s.Do(t, harness.Request{Method: "GET", Path: "/v1/info"})
		return contains(body, `"ready":true`)
	})
	return s
}

func contains(text, part string) error {
	if !strings.Contains(text, part) {
		return fmt.Errorf("%q is missing in: %s", part, text)
	}
	return nil
}

// restart replaces an agent by another program.
func restart(t *testing.T, a *harness.Agent, program string) {
	t.Helper()
	a.Stop(t)
	a.Program = program
	a.Run(t)
}

// logOutAtProvider sends a back-channel logout, which leaves a cutoff.
func (s *site) logOutAtProvider(t *testing.T, user string) {
	t.Helper()
	claims := s.provider.Claims()
	claims["sub"], claims["jti"] = user, user
	claims["events"] = fakeprovider.Object{"http://schemas.openid.net/event/backchannel-logout": fakeprovider.Object{}}
	status, body := s.Do(t, harness.Request{Method: "POST", Path: "/backchannel-logout/corp",
		ContentType: "application/x-www-form-urlencoded", Body: "logout_token=" + s.provider.Sign(t, claims)})
	if status != http.StatusOK {
		t.Fatalf("logout: %d %s", status, body)
	}
}

// desk is a computer with the curfew program.
type desk struct {
	*harness.Laptop
	site *site
}

func newDesk(t *testing.T, program string, s *site) *desk {
	laptop := s.NewLaptop(t)
	laptop.Program = program
	laptop.Env = []string{"CURFEW_SOCKET=" + s.Socket}
	return &desk{laptop, s}
}

func (d *desk) home() string { return filepath.Join(d.Home, "curfew") }

// run runs a command that must exit with a status.
func (d *desk) run(t *testing.T, status int, args ...string) harness.Result {
	t.Helper()

	r := d.Curfew(t, args...)
	if r.Code != status {
		t.Fatalf("%s %v: status %d, want %d\n%s%s", d.Program, args, r.Code, status, r.Stdout, r.Stderr)
	}
	return r
}

// start runs a command until it prints a match of pattern, and returns the pattern's group.
func (d *desk) start(t *testing.T, pattern string, args ...string) (p *peers.Process, found string) {
	t.Helper()
	p = d.Background(t, d.Command(t, args...))
	harness.Eventually(t, fmt.Sprint(args), func() error {
		m := regexp.MustCompile(pattern).FindStringSubmatch(p.Output())
		if m == nil {
			return errors.New(p.Output())
		}
		found = m[1]
		return nil
	})
	return p, found
}

// signIn runs login or extend, and plays the browser.
func (d *desk) signIn(t *testing.T, args ...string) {
	t.Helper()
	d.beginSignIn(t, args...)()
}

// beginSignIn is signIn up to the provider's page. The function that it returns does the rest.
func (d *desk) beginSignIn(t *testing.T, args ...string) (finish func()) {
	t.Helper()
	p, page := d.start(t, `(https://\S+)\n`, append(args, "--no-browser")...)
	answer := browse(t, page)
	return func() {
		t.Helper()
		answer()
		select {
		case <-p.Exited():
		case <-time.After(harness.Timeout):
			t.Fatalf("%v hangs", args)
		}
		kit.Check(t, contains(p.Output(), "signed in as"))
	}
}

func (d *desk) login(t *testing.T) {
	t.Helper()
	d.signIn(t, "login", d.site.Gateway, "--accept-new", "--bind-address")
}

// browse follows the redirects of a sign-in to the provider's page. The function that it returns answers in place of
// that page, as often as the agent asks: within the second of a kill, it asks again.
func browse(t *testing.T, page string) (answer func()) {
	t.Helper()
	var q url.Values // of the request to the provider that waits for an answer
	browser := http.Client{
		Jar: kit.Must(cookiejar.New(nil))(t), Timeout: harness.Timeout,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true},
		CheckRedirect: func(r *http.Request, _ []*http.Request) error {
			if r.URL.Path != "/auth" {
				return nil
			}
			q = r.URL.Query()
			return http.ErrUseLastResponse
		},
	}
	kit.Must(browser.Get(page))(t).Body.Close()
	return func() {
		for q != nil {
			callback := q.Get("redirect_uri") + "?" + url.Values{"state": q["state"], "code": q["nonce"]}.Encode()
			q = nil
			kit.Must(browser.Get(callback))(t).Body.Close()
		}
	}
}

// localPort runs connect or up, and connects to the port of the echo service.
func (d *desk) localPort(t *testing.T, args ...string) net.Conn {
	t.Helper()
	_, addr := d.start(t, `echo\D*(127\.0\.0\.1:\d+)\D`, args...)
	conn := d.Dial(t, addr)
	probe.MustWork(t, conn)
	return conn
}

func decode(t *testing.T, text []byte) (value any) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	kit.Check(t, d.Decode(&value))
	return value
}
