// SPDX-License-Identifier: Apache-2.0

//go:build linux

package authz

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
)

func withOwnerRule(t *testing.T, a *Authorizer, rule string) {
	t.Helper()
	use, err := a.Prepare(Policy{Rules: map[string]Rule{
		"ssh": {Allow: "true", Accounts: []AccountRule{{"owner", rule}, {"reader", "true"}}}}})
	if err != nil {
		t.Fatal(err)
	}
	use()
}

// An SSH client chooses its account unseen, from the certificate that it has.
func TestCertificateOutlivesNoLostAccount(t *testing.T) {
	clock, user, from := &countingClock{}, session.Session{Key: session.Key{1}}, netip.AddrPort{}
	a := NewAuthorizer(AuthorizerConfig{Agent: NoAgent{}, Clock: clock})
	withOwnerRule(t, a, "false")
	waiting := liveConnection{user, &session.Connection{Service: "ssh", Accounts: []string{"reader"}, Since: clock.Boot()}}

	withOwnerRule(t, a, "true")
	if got, err := a.Issue(user, "ssh", from); !slices.Equal(got, []string{"owner", "reader"}) {
		t.Fatalf("a certificate for %q: %v", got, err)
	}
	if err := a.recheckRules(a.rules.Load(), waiting); err != nil {
		t.Errorf("a further account ends a connection: %v", err)
	}

	withOwnerRule(t, a, "false")
	if _, _, err := a.Grants(user, "ssh", from); !errors.Is(err, session.ErrAccountLost) {
		t.Errorf("a new connection, while the certificate is valid: %v", err)
	}
	if _, _, err := a.Grants(session.Session{Identity: session.Identity{Subject: "bob"}}, "ssh", from); err != nil {
		t.Errorf("another person: %v", err)
	}

	clock.now = clock.now.Add(certificateLife + time.Second)
	if err := a.recheckRules(a.rules.Load(), waiting); !errors.Is(err, session.ErrAccountLost) {
		t.Errorf("a connection that began before the certificate, and can have used it: %v", err)
	}
	if grants, _, err := a.Grants(user, "ssh", from); len(grants) != 1 || grants[0].Account != "reader" {
		t.Errorf("after the certificate's end: %v, %v", grants, err)
	}
}

// twoSessions returns a session of alice with a second factor, and a connection of one without.
func twoSessions(t *testing.T, clock session.Clock) (_ *Authorizer, strong session.Session, open liveConnection) {
	table, err := session.NewTable(session.TableConfig{Clock: clock})
	if err != nil {
		t.Fatal(err)
	}
	signIn := func(key byte, amr ...string) session.Session {
		s, err := table.Create(session.Session{Key: session.Key{key},
			Identity: session.Identity{Issuer: "sso", Subject: "alice", AMR: amr}}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	open.session = signIn(2)
	open.Connection = session.NewConnection(open.session.ID)
	open.Service, open.Accounts, open.Since = "ssh", []string{"reader"}, clock.Boot()
	return NewAuthorizer(AuthorizerConfig{Agent: NoAgent{}, Clock: clock, Table: table}), signIn(1, "otp"), open
}

func TestCertificateOfAnotherSessionCountsOnceItIsLost(t *testing.T) {
	a, strong, open := twoSessions(t, &countingClock{})
	weak, from := open.session, open.Source
	check := func(when string, connects, goesOn bool) {
		t.Helper()
		_, _, refusal := a.Grants(weak, "ssh", from)
		if end := a.recheckRules(a.rules.Load(), open); (refusal == nil) != connects || (end == nil) != goesOn {
			t.Errorf("%s: a new connection: %v; an open one: %v", when, refusal, end)
		}
	}
	const withOTP = `"otp" in identity.amr`
	withOwnerRule(t, a, withOTP)
	if _, err := a.Issue(strong, "ssh", from); err != nil {
		t.Fatal(err)
	}
	check("the other session has the account", true, true)
	withOwnerRule(t, a, "false")
	check("it has lost the account", false, false)
	withOwnerRule(t, a, withOTP)
	if _, err := a.Table.End(strong.ID, session.End{Reason: session.ReasonLogout}); err != nil {
		t.Fatal(err)
	}
	check("it has ended", false, true)
}

func TestReviewOfASessionReachesTheTunnelsThatCanCarryItsCertificate(t *testing.T) {
	a, strong, open := twoSessions(t, &countingClock{})
	agent := &endKeeper{}
	a.Log = slog.New(slog.DiscardHandler)
	a.Agent = agent
	withOwnerRule(t, a, `"otp" in identity.amr`)
	_, _, attached := a.Table.Attach(open.Connection)
	_, issued := a.Issue(strong, "ssh", open.Source)
	a.Review(t.Context(), strong.ID)
	if errors.Join(attached, issued, agent.why) != nil {
		t.Fatal(attached, issued, agent.why)
	}
	if err := a.Table.Validate(strong.ID, open.session.Identity); err != nil {
		t.Fatal(err)
	}
	a.Review(t.Context(), strong.ID)
	if !errors.Is(agent.why, session.ErrAccountLost) {
		t.Errorf("after the other session has lost the account: %v", agent.why)
	}
}

// endKeeper is an Agent that keeps the reason of the last end.
type endKeeper struct {
	NoAgent
	why error
}

func (k *endKeeper) SetDeadline(_ *session.Connection, end session.ConnectionEnd) { k.why = end.Why }

// An account needs both its rule and the engine, for the session of the certificate and for that of the connection.
func TestEngineIsAskedAboutTheCertificateOfAnotherSession(t *testing.T) {
	const strongOnly, weakOnly, both = `"otp" in identity.amr`, `!("otp" in identity.amr)`, "true"
	var allowed atomic.Value // by the engine
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		input, _ := io.ReadAll(r.Body)
		has := func(text string) bool { return bytes.Contains(input, []byte(text)) }
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"result": %t}`, has(`"reader"`) || has(`"otp"`) == (allowed.Load() == strongOnly))
	}))
	defer engine.Close()
	a, strong, open := twoSessions(t, hostclock.Clock{})
	for i, c := range []struct {
		rule, engine string
		lost         bool
	}{{both, strongOnly, false}, {weakOnly, strongOnly, true}, {strongOnly, weakOnly, true}, {both, weakOnly, false}} {
		allowed.Store(c.engine)
		use, err := a.Prepare(Policy{Engines: []opa.Config{{Service: "ssh", URL: engine.URL, Timeout: 10 * time.Second}},
			Rules: map[string]Rule{"ssh": {Allow: "true", Accounts: []AccountRule{{"owner", c.rule}, {"reader", "true"}}}}})
		if err != nil {
			t.Fatal(err)
		}
		use()
		if i == 0 {
			if accounts, err := a.Issue(strong, "ssh", open.Source); len(accounts) != 2 {
				t.Fatal(accounts, err)
			}
		}
		_, _, refusal := a.Grants(open.session, "ssh", open.Source)
		in := inquiry{Authorizer: a, round: a.engines.Load().Round(), of: subjectOf(&open.session, "ssh")}
		end := in.askAboutConnection(t.Context(), open)
		if (refusal != nil) != c.lost || (end != nil) != c.lost {
			t.Errorf("%+v: a new connection: %v; an open one: %v", c, refusal, end)
		}
	}
}

func TestIssuedForgetsOnlyEndedSessions(t *testing.T) {
	var i issued
	live := func(key session.Key) bool { return key == session.Key{1} }
	for key := range byte(3) {
		i.note(1, holder{subject: fmt.Sprint(key)}, live, certificate{account: "a", key: session.Key{key}, end: 2})
	}
	i.note(session.Instant(0).Add(time.Hour), holder{}, live, certificate{account: "a", key: session.Key{9}})
	if len(i.last) != 2 || len(i.validSince(1, holder{subject: "1"}, session.Key{}, nil)) != 1 {
		t.Errorf("it remembers %v", i.last)
	}
}

func TestGroupsInRulesOfAccountsCount(t *testing.T) {
	p := Policy{Rules: map[string]Rule{"db": {Allow: "true", Accounts: []AccountRule{{"a", `"dba" in identity.groups`}}}}}
	if groups, all := p.Groups(); all || !slices.Equal(groups, []string{"dba"}) {
		t.Errorf("%q, %v", groups, all)
	}
}
