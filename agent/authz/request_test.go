// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
)

const adminsOnly = `"admins" in identity.groups || !request.path.startsWith("/admin")`

// webPolicy is an Authorizer with one session, and a web application called app.
type webPolicy struct {
	*Authorizer
	user session.Session
}

func newWebPolicy(t testing.TB, allow string, groups ...string) *webPolicy {
	t.Helper()
	table, err := session.NewTable(session.TableConfig{Clock: hostclock.Clock{}})
	if err != nil {
		t.Fatal(err)
	}
	w := &webPolicy{Authorizer: NewAuthorizer(AuthorizerConfig{Agent: NoAgent{}, Table: table, Clock: hostclock.Clock{},
		Log: slog.New(slog.DiscardHandler)})}
	w.signIn(t, groups...)
	w.use(t, allow)
	t.Cleanup(w.CloseIdle)
	return w
}

// signIn makes a session, which supersedes the last one.
func (w *webPolicy) signIn(t testing.TB, groups ...string) {
	t.Helper()
	user := session.Identity{Issuer: "https://idp.test", Subject: "alice", Groups: groups}
	s := session.Session{Key: session.Key{1}, Identity: user,
		Supersedes: w.user.ID}
	var err error
	if w.user, err = w.Table.Create(s, time.Hour); err != nil {
		t.Fatal(err)
	}
}

func (w *webPolicy) use(t testing.TB, allow string, engines ...opa.Config) {
	t.Helper()
	use, err := w.Prepare(Policy{Rules: map[string]Rule{"app": {Allow: allow}}, Web: map[string]bool{"app": true},
		Engines: engines})
	if err != nil {
		t.Fatal(err)
	}
	use()
}

// begin begins a request. Ended reports whether a review has ended it.
func (w *webPolicy) begin(r Request) (ended *atomic.Bool, err error) {
	ended = new(atomic.Bool)
	return ended, w.BeginRequest(&OpenRequest{Request: r, Key: w.user.Key, Service: "app",
		End: func() { ended.Store(true) }})
}

func get(path string) Request { return Request{Method: "GET", Path: path} }

var ambiguousPaths = []string{
	"/x/../admin", "/./admin", "/x/%2e%2E/admin", "/x/.%2e/admin", "//admin", "/x%2F..%2Fadmin", "/x%2fy", `/x\..\admin`,
	"/x%5c..%5cadmin", "/;a/admin", "/x/..;/admin", "/%3Ba/admin", "/%2561dmin", "/x/%252e%252e/admin", "/%25u0061dmin",
	"/%61dmin", "/%20admin", "/x/..%20/admin", "/x%00", "/%c0%ae%c0%ae/admin", "/x#/y", "/x%3Fy", "/%zz", "/x/..",
	"/x%EF%BC%8F..%EF%BC%8Fadmin", "admin",
}

func TestAmbiguousPathsDoNotSlipPastARule(t *testing.T) {
	user, admin := newWebPolicy(t, adminsOnly), newWebPolicy(t, adminsOnly, "admins")
	byMethod, plain := newWebPolicy(t, `request.method == "GET"`), newWebPolicy(t, "true")
	for _, p := range append(ambiguousPaths, "/admin", "/admin/users") {
		if _, err := user.begin(get(p)); session.ReasonOf(err) != session.ReasonDenied {
			t.Errorf("%s: %v", p, err)
		}
		for _, w := range []*webPolicy{admin, byMethod, plain} {
			if _, err := w.begin(get(p)); err != nil {
				t.Errorf("%s is refused although the answer does not depend on it: %v", p, err)
			}
		}
	}
	for _, p := range []string{"/", "/a/b/", "/.well-known/x", "/a%20b.txt", "/caf%C3%A9", "/100%25", "/%7Eal", "/a..b"} {
		if _, err := user.begin(get(p)); err != nil {
			t.Errorf("%s: %v", p, err)
		}
	}
}

func TestRulesSeeTheMethod(t *testing.T) {
	w := newWebPolicy(t, `request.method != "DELETE"`)
	for r, want := range map[Request]bool{{"POST", "/", false}: true, {"DELETE", "/", false}: false,
		{"delete", "/", false}: false, {"POST", "/", true}: false} {
		if _, err := w.begin(r); (err == nil) != want {
			t.Errorf("%+v: %v", r, err)
		}
	}
}

// Lists of services and reviews of connections have no request. They allow what some request might be allowed.
func TestRulesWithoutARequest(t *testing.T) {
	for rule, want := range map[string]bool{
		adminsOnly: true,
		`"admins" in identity.groups && request.path == "/"`:          false,
		`request.path == "/" && "admins" in identity.groups`:          false,
		`request.method in ["GET", "HEAD"]`:                           true,
		`.request.path.matches("^/b")`:                                true,
		`request.path.split("/")[1] in identity.groups`:               true,
		`["/b", "/c"].exists(p, request.path.startsWith(p))`:          true,
		`request.path == "/" ? true : "admins" in identity.groups`:    true,
		`identity.groups.exists(g, request.path.startsWith("/" + g))`: true,
	} {
		w := newWebPolicy(t, rule, "staff")
		if err := w.CheckRules(w.user, "app", netip.AddrPort{}); (err == nil) != want {
			t.Errorf("%s: %v", rule, err)
		}
		if _, err := w.begin(Request{Method: "PUT", Path: "/admin"}); err == nil {
			t.Errorf("%s allows PUT /admin", rule)
		}
	}
}

func TestOtherRulesCannotSeeRequests(t *testing.T) {
	a := NewAuthorizer(AuthorizerConfig{Agent: NoAgent{}, Clock: hostclock.Clock{}})
	for _, p := range []Policy{{Rules: map[string]Rule{"db": {Allow: adminsOnly}}},
		{Admins: []AdminRule{{Allow: adminsOnly}}}} {
		if _, err := a.Prepare(p); err == nil {
			t.Errorf("%+v is accepted", p)
		}
	}
}

func TestOpenRequestsAreReviewed(t *testing.T) {
	for name, change := range map[string]func(*webPolicy){
		"reload":      func(w *webPolicy) { w.use(t, `!request.path.startsWith("/admin")`); w.ReviewAll(t.Context()) },
		"new session": func(w *webPolicy) { w.use(t, adminsOnly); w.signIn(t); w.Review(t.Context(), w.user.ID) },
		"new groups": func(w *webPolicy) {
			w.use(t, adminsOnly)
			w.user.Identity.Groups = nil
			if err := w.Table.Validate(w.user.ID, w.user.Identity); err != nil {
				t.Fatal(err)
			}
			w.Review(t.Context(), w.user.ID)
		},
	} {
		w := newWebPolicy(t, "true", "admins")
		ended := map[string]*atomic.Bool{}
		for _, p := range []string{"/live", "/admin/live", "//admin/live"} {
			ended[p], _ = w.begin(get(p)) // the rule is true
		}
		change(w)
		for p, is := range ended {
			if is.Load() != (p != "/live") {
				t.Errorf("%s: %s has ended: %t", name, p, is.Load())
			}
		}
	}
}

// One policy leaves the decision to the request, and the next to the connection. A request between them is checked.
func TestRequestDuringAReload(t *testing.T) {
	w := newWebPolicy(t, adminsOnly)
	w.use(t, `"admins" in identity.groups`)
	if _, err := w.begin(get("/admin")); err == nil || len(w.open.all) > 0 {
		t.Errorf("%v, %d open requests", err, len(w.open.all))
	}
}

func TestEngineSeesRequests(t *testing.T) {
	var allowed atomic.Value
	allowed.Store("GET /a b")
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body struct{ Input struct{ Request opa.Request } }
		err := json.NewDecoder(r.Body).Decode(&body)
		asked := body.Input.Request
		fmt.Fprintf(w, `{"result": %t}`, err == nil && asked.Method+" "+path.Clean(asked.Path) == allowed.Load())
	}))
	defer engine.Close()
	w := newWebPolicy(t, "true")
	w.use(t, "true", opa.Config{Service: "app", URL: engine.URL, Timeout: 5 * time.Second, Cache: time.Hour,
		PerRequest: true})
	if _, err := w.Authorize(w.user, "app", netip.AddrPort{}); err != nil {
		t.Fatalf("the connection: %v", err)
	}
	ended, err := w.begin(get("/a%20b"))
	if w.ReviewAll(t.Context()); err != nil || ended.Load() {
		t.Fatalf("%v, ended: %t", err, ended.Load())
	}
	for _, p := range []string{"/other", "//a%20b"} {
		if _, err := w.begin(get(p)); err == nil {
			t.Errorf("%s is allowed", p)
		}
	}
	allowed.Store("nothing")
	if w.ReviewAll(t.Context()); !ended.Load() {
		t.Error("the request goes on")
	}
}

// A path that a rule sees is one that servers leave as it is.
func FuzzPath(f *testing.F) {
	for _, p := range ambiguousPaths {
		f.Add(p)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		p, err := (&Request{Path: raw}).path()
		if err == nil && (path.Clean(p+"x") != p+"x" || strings.Count(p, "/") != strings.Count(raw, "/")) {
			t.Errorf("%q is %q", raw, p)
		}
	})
}

func BenchmarkRequest(b *testing.B) {
	for name, rule := range map[string]string{"no rule": "true", "path": adminsOnly} {
		b.Run(name, func(b *testing.B) {
			w := newWebPolicy(b, rule)
			for b.Loop() {
				r := &OpenRequest{Request: get("/static/app/main.js"), Key: w.user.Key, Service: "app"}
				if err := w.BeginRequest(r); err != nil {
					b.Fatal(err)
				}
				w.FinishRequest(r)
			}
		})
	}
}
