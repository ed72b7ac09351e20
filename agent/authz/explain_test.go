// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/internal/session"
)

var office = netip.MustParseAddr("10.0.0.1")

// outline returns conditions on one line, with results, values and parts.
func outline(list ...api.Condition) string {
	var all []string
	for _, c := range list {
		text := c.Result + ": " + c.Text
		if c.Parts != nil {
			text = fmt.Sprintf("%s: %s(%s)", c.Result, c.Needs, outline(c.Parts...))
		}
		for _, v := range c.Values {
			text += " {" + v.Name + " = " + v.Value + "}"
		}
		all = append(all, text)
	}
	return strings.Join(all, "; ")
}

func TestRuleIsSplitIntoConditions(t *testing.T) {
	user := session.Identity{Subject: "bob", Groups: []string{"staff"}, Email: "bob@corp.test", EmailUnverified: true}
	in := Input{Session: &session.Session{Identity: user}, Source: office, Now: time.Date(2030, 1, 1, 19, 0, 0, 0, time.UTC)}

	for rule, want := range map[string]string{
		`true`: `true: true`,
		`"dba" in identity.groups && (source == "10.0.0.1" || false) && true`: `false: all(` +
			`false: "dba" in identity.groups {identity.groups = ["staff"]}; ` +
			`true: any(true: source == "10.0.0.1" {source = "10.0.0.1"}; false: false); true: true)`,
		`now.getHours() < 18`: `false: now.getHours() < 18 {now = timestamp("2030-01-01T19:00:00Z")} {now.getHours() = 19}`,
		`false || identity.groups.exists(g, g == "a" || g == "staff")`: `true: any(false: false; ` +
			`true: identity.groups.exists(g, g == "a" || g == "staff") {identity.groups = ["staff"]})`,
		`has(connector.labels.team) || connector.labels.team == "a"`: `error: any(` +
			`false: has(connector.labels.team) {connector.labels = {}}; ` +
			`error: connector.labels.team == "a" {connector.labels.team = (no such key: team)})`,
		`true && request.path == "/"`:       `unknown: all(true: true; unknown: request.path == "/" {request.path = (unknown)})`,
		`identity.email == "bob@corp.test"`: `false: identity.email == "bob@corp.test" {identity.email = ""}`,
	} {
		p, err := CompileWeb(rule)
		if err != nil {
			t.Fatal(err)
		}
		if got := outline(p.conditions(in)); got != want {
			t.Errorf("%s\n got %s\nwant %s", rule, got, want)
		}
	}
}

func TestLongRuleStaysWhole(t *testing.T) {
	p, err := Compile(strings.Repeat(`identity.subject == "x" || `, 400) + "false")
	if err != nil {
		t.Fatal(err)
	}

	c := p.conditions(Input{Session: &session.Session{}})
	if c.Parts != nil || len(c.Text) > maxShownText || len(c.Values) != 1 || c.Result != api.ConditionFalse {
		t.Errorf("%+v", c)
	}
}

func (r *timeRig) trial(request *Request, after time.Duration) *Trial {
	return r.Trial(r.t.Context(), "app", request, r.Wall().Add(after))
}

func TestTrialFindsTheEnds(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		r.reload(Rule{Allow: r.before(3 * time.Hour), Accounts: []AccountRule{
			{"reader", "true"}, {"night", r.before(time.Hour)}, {"owner", `"dba" in identity.groups`}}}, usualEngine)
		r.answer(validFor(2 * time.Hour))
		alice := r.signIn("alice")

		d := r.trial(nil, 0).Decide(alice, office)
		var got []string
		for _, l := range d.Limits {
			got = append(got, fmt.Sprint(l.By, " ", l.At.Sub(r.began)))
		}
		for _, a := range d.Accounts {
			got = append(got, fmt.Sprint(a.Name, " ", a.Limit.By, " ", a.Limit.At.Sub(r.began)))
		}
		if want := []string{"rule 3h0m0s", "reader engine 2h0m0s", "night rule 1h0m0s"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}

		if d := r.trial(nil, 150*time.Minute).Decide(alice, office); d.Err == nil {
			t.Error("allowed after the engine's end")
		}
	})
}

func TestTrialWithoutSourceOrRequest(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		r.reload(Rule{Allow: `"admins" in identity.groups ||
			"staff" in identity.groups && source == "10.0.0.1" && request.method == "GET"`})
		admin, staff, guest := r.signIn("alice", "admins"), r.signIn("bob", "staff"), r.signIn("carol")

		for i, c := range []struct {
			s       session.Session
			source  netip.Addr
			request *Request
			want    string // allowed, needs a source, needs a request
		}{
			{admin, netip.Addr{}, nil, "true false false"},
			{guest, netip.Addr{}, nil, "false false false"},
			{staff, netip.Addr{}, &Request{Method: "GET", Path: "/"}, "true true false"},
			{staff, office, nil, "true false true"},
			{staff, office, &Request{Method: "get", Path: "/"}, "true false false"},
			{staff, office, &Request{Method: "PUT", Path: "/"}, "false false false"},
		} {
			d := r.trial(c.request, 0).Decide(c.s, c.source)
			if got := fmt.Sprint(d.Err == nil, d.NeedsSource, d.NeedsRequest); got != c.want {
				t.Errorf("case %d: got %s, want %s", i, got, c.want)
			}
		}
		if open := r.OpenRequests(); len(open) > 0 {
			t.Errorf("%d requests stay open", len(open))
		}
	})
}

func TestTrialLeavesTheEngineAndItsPermitsAlone(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		r.reload(Rule{Allow: "true"}, usualEngine)
		alice := r.signIn("alice")
		c := r.connect(alice)

		for _, answer := range []string{engineDown, "false", validFor(time.Minute)} {
			r.answer(answer)
			r.trial(nil, 0).Decide(alice, office)
			if r.EngineFailure("app") != nil || !r.EngineEnd(alice, "app").IsZero() || c.End().At != 0 {
				t.Errorf("after %s: failure %v, end %v", answer, r.EngineFailure("app"), c.End())
			}
		}

		bob := r.signIn("bob")
		r.trial(nil, 0).Decide(bob, office)
		r.answer("false")
		if _, err := r.Authorize(bob, "app", c.Source); err == nil {
			t.Error("a connection has used the answer to a trial")
		}
	})
}

func TestTriedSweepAgreesWithTheRealOne(t *testing.T) {
	type engines = []opa.Config
	impatient := usualEngine
	impatient.Revalidate.Grace = time.Second

	for name, c := range map[string]struct {
		before, after engines
		allow, answer string
		want          string
	}{
		"a rule":                 {nil, nil, "false", "true", "connection"},
		"a rule about requests":  {nil, nil, `request.path != "/admin"`, "true", "request"},
		"an engine says no":      {engines{usualEngine}, engines{usualEngine}, "true", "false", "connection"},
		"an old engine is down":  {engines{usualEngine}, engines{usualEngine}, "true", engineDown, "undecided"},
		"a shorter grace time":   {engines{usualEngine}, engines{impatient}, "true", engineDown, "connection"},
		"a new engine is down":   {nil, engines{usualEngine}, "true", engineDown, "connection"},
		"a new engine says yes ": {nil, engines{usualEngine}, "true", "true", ""},
	} {
		inSimulatedTime(t, func(r *timeRig) {
			r.reload(Rule{Allow: "true"}, c.before...)
			alice := r.signIn("alice")
			conn := r.connect(alice)
			_, ended := r.request(alice, conn, "/admin", false)
			r.answer(engineDown)
			r.sleepUntil(time.Minute)
			r.answer(c.answer)

			tried, err := r.TrySweep(r.t.Context(), Policy{Rules: map[string]Rule{"app": {Allow: c.allow}},
				Web: map[string]bool{"app": true}, Engines: c.after})
			r.must(err)
			if conn.End().At != 0 || ended.Load() != 0 {
				t.Errorf("%s: the trial has ended something", name)
			}

			sweep := r.NewSweep()
			r.use(Rule{Allow: c.allow}, c.after...)
			sweep.Start(r.t.Context())
			sweep.Wait()
			if kinds(tried) != c.want || kinds(sweep) != c.want {
				t.Errorf("%s: tried %q, real %q, want %q", name, kinds(tried), kinds(sweep), c.want)
			}
		})
	}
}

func TestInterruptedSweepSaysWhatIsUndecided(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		alice := r.signIn("alice")
		r.connect(alice)
		r.answerWith(func() string { time.Sleep(usualEngine.Timeout / 2); return "false" })

		ctx, cancel := context.WithTimeout(r.t.Context(), time.Millisecond)
		defer cancel()
		tried, err := r.TrySweep(ctx, Policy{Rules: map[string]Rule{"app": {Allow: "true"}}, Engines: []opa.Config{usualEngine}})
		r.must(err)
		if got := kinds(tried); got != "undecided" {
			t.Errorf("got %q", got)
		}

		r.use(Rule{Allow: "true"}, usualEngine)
		if d := r.Trial(ctx, "app", nil, r.Wall()).Decide(alice, office); !d.Interrupted {
			t.Errorf("a trial takes its own end for a refusal: %+v", d)
		}
		r.sleepUntil(time.Second)
	})
}

func kinds(s *Sweep) string {
	var list []string
	for _, e := range s.Endings() {
		switch {
		case e.Undecided:
			list = append(list, "undecided")
		case e.Request != nil:
			list = append(list, "request")
		default:
			list = append(list, "connection")
		}
	}
	return strings.Join(list, " ")
}
