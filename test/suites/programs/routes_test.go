// SPDX-License-Identifier: Apache-2.0

//go:build linux

package programs

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// tour calls every route of one agent.
type tour struct {
	*harness.Agent
	t      *testing.T
	issuer *harness.Issuer

	stranger, admin, root caller
}

func TestEveryRouteRespondsAsTheFileSays(t *testing.T) {
	t.Parallel()
	issuer := harness.NewIssuer(t)
	echo := peers.StartEcho(t)
	authority := filepath.Join(t.TempDir(), "ca")
	harness.NewLaptop(t).MustCurfew(t, "authority", "create", authority)
	services := fmt.Sprintf(`  - {name: echo, upstream: %q, allow: 'true'}
  - {name: far, upstream: '127.0.0.1:1', allow: 'true', connectors: {role: db}}
  - {name: shell, protocol: ssh, processes: never, upstream: %[1]q, allow: 'true', authority_file: %s,
     gateway_addresses: [127.0.0.1], accounts: [{name: deploy, allow: 'true'}]}
`, echo, authority)
	agent := sso.Deploy(t, services, ", device: true", settings(t, issuer)+harness.OwnCluster(t)).Agent

	socket := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", agent.Socket)
	}}
	defer socket.CloseIdleConnections()
	stranger := caller{t: t, base: "https://" + agent.Gateway,
		transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: agent.Roots(t)}, DisableKeepAlives: true}}
	admin := stranger.as(soar)
	admin.base += "/admin"

	tour := tour{agent, t, issuer, stranger, admin, caller{t: t, base: "http://localhost", transport: socket}}
	alice := tour.signIn()
	tour.useSession(alice)
	tour.administer()
	tour.manageNode()
	tour.fail()

	cannotSucceed := []string{
		"POST /v1/keep",         // needs the marks of processes, which only a guest may load
		"POST /v1/reload/trial", // its request is internal
		"POST /v1/streams",      // needs a transmitter
	}
	if left := unseen(t, "success"); !slices.Equal(left, cannotSucceed) {
		t.Errorf("no successful response from %q", left)
	}
	cannotFail := []string{"GET /metrics", "GET /v1/checks"}
	if left := unseen(t, "error"); !slices.Equal(left, cannotFail) {
		t.Errorf("no error from %q", left)
	}
}

// newKey returns a caller with a new client key.
func (r tour) newKey() caller {
	key := kit.Must(selfsigned.Client())(r.t)
	return r.stranger.withTLS(func(c *tls.Config) { c.Certificates = []tls.Certificate{key} })
}

// signIn tries each kind of sign-in, and returns a user with a session.
func (r tour) signIn() caller {
	t := r.t
	r.stranger.ok("GET /v1/info", "")
	r.newKey().want(http.StatusCreated, "POST /v1/login/token", fmt.Sprintf(`{"token": %q}`, r.issuer.Token(t, "job", nil)))

	device := r.newKey()
	code := decode[api.DeviceStarted](t, device.want(http.StatusCreated, "POST /v1/login/device", "{}"))
	device.want(http.StatusAccepted, "POST /v1/login/device/poll", fmt.Sprintf(`{"login": %q}`, code.Login))

	alice := r.newKey()
	started := decode[api.LoginStarted](t, alice.want(http.StatusCreated, "POST /v1/login",
		`{"redirect": "http://127.0.0.1:1/done", "state": "0123456789"}`))
	isAtClient := func(to *url.URL) bool { return to.Path == "/done" }
	page := kit.Must(oidc.NewBrowser("alice", r.Roots(t)).Walk(t.Context(), started.URL, isAtClient))(t)
	alice.want(http.StatusCreated, "POST /v1/login/complete", fmt.Sprintf(`{"code": %q}`, page.URL.Query().Get("code")))

	browser := oidc.NewBrowser("bob", r.Roots(t))
	kit.Must(browser.Walk(t.Context(), r.stranger.base+"/.curfew/sign-in?to=/admin/v1/me", nil))(t)
	bob := r.stranger
	for _, cookie := range browser.Client().Jar.Cookies(kit.Must(url.Parse(bob.base))(t)) {
		if cookie.Name == "__Host-curfew-session" {
			bob = bob.with("Cookie", cookie.String())
		}
	}
	bob.ok("GET /.curfew/session", "")
	bob.ok("POST /.curfew/session?active=1", "")
	bob.ok("GET /admin/v1/me", "")
	bob.as("wrong").want(http.StatusUnauthorized, "GET /admin/v1/me", "") // a token never falls back on the cookie
	bob.ok("DELETE /v1/session?replaced=false", "")
	return alice
}

func (r tour) useSession(user caller) {
	for _, path := range []string{"session", "services", "catalog?closed=true", "access-ends?service=echo"} {
		user.ok("GET /v1/"+path, "")
	}
	user.ok("POST /v1/ssh-certificate?account=deploy", `{"service": "shell"}`)
	user.ok("POST /v1/session/input", `{"service": "echo", "age_seconds": 1}`)
	user.ok("POST /v1/session/keep-active", `{"service": "echo"}`)
	user.ok("POST /v1/session/lost-tunnels", `{"tunnels": []}`)
	user.ok("POST /v1/session/refusal", `{"service": "echo"}`)
	user.ok("POST /v1/session/tunnel-end", `{"tunnel": 1}`)
}

func (r tour) administer() {
	t, admin := r.t, r.admin
	dave, credentials := r.CreateSession(t, "dave", time.Hour)
	r.Connect(t, credentials, "echo")

	admin.ok("POST /v1/sessions", fmt.Sprintf(`{"subject": "erin", "ttl_seconds": 60, "key": %q}`, strings.Repeat("ab", 32)))
	admin.ok("POST /v1/grants", `{"who": "alice", "name": "prod", "for_seconds": 600, "reason": "ticket 4"}`)
	r.CreateSession(t, "tim", time.Hour, "--group", "temps")
	admin.ok("POST /v1/locks", `{"group": "temps", "for_seconds": 600, "reason": "audit"}`)
	admin.want(http.StatusNotFound, "POST /v1/locks", `{"group": "Temps", "for_seconds": 600, "reason": "audit"}`)
	lists := func() {
		for _, path := range []string{"me", "status", "services", "sessions?all=true&sort=left&limit=9&filter=a",
			"sessions/" + dave.ID.String(), "cluster/sessions?subject=dave", "connections?service=echo&sort=traffic",
			"cluster/connections", "processes?subject=dave", "locks", "grants", "names?near=alicia", "events?since=1",
			"explain?service=echo", "explain?service=shell&subject=alice&source=10.0.0.1", "audit?limit=99",
			"audit/records?since=2020-01-01T00:00:00Z", "audit/accesses?service=echo", "cluster", "connectors"} {
			admin.ok("GET /v1/"+path, "")
		}
	}
	lists()

	admin.ok("POST /v1/grants/revoke", `{"who": "alice", "name": "prod"}`)
	admin.ok("POST /v1/unlock", `{"group": "temps"}`)
	admin.ok("POST /v1/kill", `{"subject": "dave", "dry_run": true}`)
	admin.ok("POST /v1/kill", `{"subject": "dave", "reason": "alert 17"}`)
	admin.want(http.StatusNotFound, "POST /v1/kill", `{"subject": "alcie"}`)
	admin.ok("POST /v1/statements/clear", `{"connections": [1], "reason": "checked"}`)
	admin.ok("POST /v1/drill", "{}")
	r.stranger.as(webhook).ok("POST /v1/kill", `{"subject": "alice"}`)
	lists() // now many are empty, and the audit log has more kinds of records
}

func (r tour) manageNode() {
	t, admin := r.t, r.admin
	admin.ok("POST /v1/cluster", `{"init": true}`)
	admin.ok("POST /v1/cluster/token", "{}")

	token := decode[api.ConnectorTokenResult](t, admin.ok("POST /v1/connectors/token", `{"name": "db1", "labels": {"role": "db"}}`))
	(&harness.Connector{Token: token.Token, Name: "db1", Allow: []string{"127.0.0.1:1"}}).Start(t)
	r.WaitConnector(t, "db1")
	admin.ok("GET /v1/connectors", "")
	admin.ok("POST /v1/connectors/revoke", `{"name": "db1"}`)

	r.root.want(http.StatusNotFound, "GET /v1/reload/cuts", "")
	r.Reload(t)
	trial := decode[api.Trial](t, r.root.ok("POST /v1/trials", "{}"))
	for _, path := range []string{"/metrics", "/v1/checks", "/v1/reload/cuts", "/v1/trials/" + trial.ID} {
		r.root.ok("GET "+path, "")
	}

	admin.ok("POST /v1/drain", "{}")
	admin.ok("POST /v1/drain", `{"undo": true}`)
}

// fail gets an error from each route.
func (r tour) fail() {
	outdated := r.stranger.withTLS(func(c *tls.Config) { c.MaxVersion = tls.VersionTLS12 })

	for _, pattern := range unseen(r.t, "error") {
		request := strings.Replace(pattern, "{id}", "none", 1)
		if isOnSocket(pattern) {
			r.root.send(request, "not JSON")
			continue
		}
		r.stranger.send(request, "not JSON")
		outdated.send(request, "not JSON")
	}
}
