// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/memnet"
)

// timeRig is a running Authorizer in simulated time, with the web application "app". It implements session.Clock.
type timeRig struct {
	*Authorizer
	agent  *timeAgent
	t      *testing.T
	began  time.Time
	wallBy atomic.Int64 // how far the wall clock is off
	ports  uint16

	mu     sync.Mutex
	result func() string // the engine's
	asked  []time.Time
}

func (r *timeRig) Boot() session.Instant   { return session.Instant(time.Hour + time.Since(r.began)) }
func (r *timeRig) Coarse() session.Instant { return r.Boot() }
func (r *timeRig) Wall() time.Time         { return time.Now().Add(time.Duration(r.wallBy.Load())) }

func inSimulatedTime(t *testing.T, test func(*timeRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &timeRig{t: t, began: time.Now()}
		r.answer("true")
		memnet.ServeHTTP(t, r)

		table, err := session.NewTable(session.TableConfig{Clock: r})
		r.must(err)
		r.agent = &timeAgent{rig: r}
		r.Authorizer = NewAuthorizer(AuthorizerConfig{Table: table, Clock: r, Log: slog.New(slog.DiscardHandler), Agent: r.agent})
		r.reload(Rule{Allow: "true"})

		go r.Run(t.Context())
		test(r)
	})
}

func (r *timeRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// Results of the engine besides JSON.
const (
	engineDown = "down"
	undefined  = "undefined"
)

func (r *timeRig) answer(result string) { r.answerWith(func() string { return result }) }

func (r *timeRig) answerWith(result func() string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.result = result
}

func (r *timeRig) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	_, _ = io.Copy(io.Discard, req.Body)

	r.mu.Lock()
	r.asked = append(r.asked, time.Now())
	decide := r.result
	r.mu.Unlock()

	switch result := decide(); result {
	case engineDown:
		w.WriteHeader(http.StatusBadGateway)
	case undefined:
		fmt.Fprint(w, "{}")
	default:
		fmt.Fprintf(w, `{"result": %s}`, result)
	}
}

// questions returns when the engine was asked since the last call.
func (r *timeRig) questions() []time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()

	asked := r.asked
	r.asked = nil
	return asked
}

const grace = 10 * time.Minute

// usualEngine has the defaults of the configuration, but for a shorter grace time.
var usualEngine = opa.Config{Service: "app", URL: "http://engine.test/v1/data/x", Timeout: time.Second / 2,
	Cache: 30 * time.Second, Revalidate: opa.Revalidate{Every: 30 * time.Second, Grace: grace}}

func validFor(d time.Duration) string {
	return fmt.Sprintf(`{"allow": true, "valid_until": %q}`, time.Now().Add(d).Format(time.RFC3339Nano))
}

// before returns a rule that holds for a time from the start of the test.
func (r *timeRig) before(d time.Duration) string {
	return fmt.Sprintf("now < timestamp(%q)", r.began.Add(d).Format(time.RFC3339Nano))
}

func (r *timeRig) reload(rule Rule, engines ...opa.Config) {
	r.use(rule, engines...)
	r.ReviewAll(r.t.Context())
}

func (r *timeRig) use(rule Rule, engines ...opa.Config) {
	use, err := r.Prepare(Policy{Rules: map[string]Rule{"app": rule}, Web: map[string]bool{"app": true}, Engines: engines})
	r.must(err)
	use()
}

// signIn also extends a session.
func (r *timeRig) signIn(name string, groups ...string) session.Session {
	s := session.Session{Key: sha256.Sum256([]byte(name)),
		Identity: session.Identity{Issuer: "sso", Subject: name, Groups: groups, AuthTime: time.Now()}}
	old, _ := r.Table.ByKey(s.Key)
	s.Supersedes = old.ID

	s, err := r.Table.Create(s, 24*time.Hour)
	r.must(err)
	r.Review(r.t.Context(), s.ID)
	return s
}

// authorize takes the steps of the proxy before Watch.
func (r *timeRig) authorize(s session.Session, accounts ...string) *session.Connection {
	r.ports++
	c := session.NewConnection(s.ID)
	c.Service = "app"
	c.Source = netip.AddrPortFrom(netip.MustParseAddr("10.0.0.1"), r.ports)
	c.Accounts = accounts
	c.Since = r.Boot()

	var err error
	if accounts == nil {
		_, err = r.Authorize(s, c.Service, c.Source)
	} else {
		_, _, err = r.Grants(s, c.Service, c.Source)
	}
	r.must(err)
	return c
}

func (r *timeRig) register(c *session.Connection) error {
	_, _, err := r.Table.Attach(c)
	r.must(err)
	return r.Watch(c)
}

func (r *timeRig) connect(s session.Session, accounts ...string) *session.Connection {
	c := r.authorize(s, accounts...)
	r.must(r.register(c))
	return c
}

// request begins a request on a connection. Ended gets the time since the start of the test.
func (r *timeRig) request(s session.Session, c *session.Connection, path string, upgrade bool) (
	_ *OpenRequest, ended *atomic.Int64) {
	ended = new(atomic.Int64)
	open := &OpenRequest{Request: get(path), Key: s.Key, Service: "app", Source: c.Source, Upgrade: upgrade,
		End: func() { ended.CompareAndSwap(0, int64(time.Since(r.began))) }}
	r.must(r.BeginRequest(open))
	return open, ended
}

// sleepUntil and the checks below count from the start of the test.
func (r *timeRig) sleepUntil(d time.Duration) {
	time.Sleep(time.Until(r.began.Add(d)))
	synctest.Wait()
}

// hasDeadline checks that a connection has its deadline some seconds in advance, as a stopped process needs it.
func (r *timeRig) hasDeadline(c *session.Connection, at time.Duration, why error) {
	r.t.Helper()
	r.sleepUntil(at - 15*time.Second)

	end := c.End()
	if got := time.Duration(end.At) - time.Hour; got != at || !errors.Is(end.Why, why) {
		r.t.Errorf("the connection ends at %v (%v), want %v (%v)", got, end.Why, at, why)
	}
}

func (r *timeRig) isOpen(c *session.Connection, at time.Duration, want bool) {
	r.t.Helper()
	r.sleepUntil(at)

	if end := c.End(); end.Reached(r.Boot()) == want {
		r.t.Errorf("at %v, the connection is open: %t (%v)", at, !want, end.Why)
	}
}

type timeAgent struct {
	NoAgent
	rig     *timeRig
	offered []api.GrantNeed
	granted []string // the user, path and grants of each request that has needed one
}

func (a *timeAgent) OfferedGrants() []api.GrantNeed { return a.offered }

func (a *timeAgent) Cut(context.Context, *session.Connection, error) {
	a.rig.t.Error("a review calls Cut, which can block")
}

func (a *timeAgent) SetDeadline(c *session.Connection, end session.ConnectionEnd) {
	if !c.End().Reached(a.rig.Boot()) {
		c.SetEnd(end)
	}
}

func (a *timeAgent) RequestGranted(r *OpenRequest, s session.Session, grants []string) {
	a.granted = append(append(a.granted, s.Identity.Subject, r.Path), grants...)
}
