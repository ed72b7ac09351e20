// SPDX-License-Identifier: Apache-2.0

//go:build linux

package deadlines

import (
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/authz/rulecheck"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

const (
	timeoutsGuide = "docs/guides/timeouts.md"
	rulesGuide    = "docs/guides/who-may-connect.md"
)

// recipe loads the configuration under a heading of a guide.
func recipe(t *testing.T, guide, heading, more string) *config.Config {
	path := kit.TempFile(t, "curfew.yaml", kit.ManualBlocks(t, guide, heading, "yaml")[0]+more)

	c, err := config.Load(path, config.Hooks{Rules: rulecheck.Rules{}, SkipFiles: true,
		Warn: func(p *config.Problem) { t.Error(p) }})
	kit.Check(t, err)
	return c
}

func TestRulesOfTheGuideEndWhenItSays(t *testing.T) {
	berlin := kit.Must(time.LoadLocation("Europe/Berlin"))(t)
	staff := session.Identity{Groups: []string{"staff", "dba"}}

	for _, c := range []struct {
		heading   string
		service   int
		user      session.Identity
		now, want string
	}{
		{"Office hours", 0, staff, "2030-03-29 08:00:00", "Fri 18:00"},
		{"Office hours", 0, staff, "2030-04-01 17:59:59", "Mon 18:00"}, // in summer time
		{"Office hours", 0, staff, "2030-03-29 07:59:59", "refused"},
		{"Office hours", 0, staff, "2030-03-30 12:00:00", "refused"},
		{"Access until a date", 0, session.Identity{Subject: "00u8a2kq"}, "2030-03-31 15:00:00", "Mon 00:00"},
		{"Access until a date", 0, staff, "2030-03-31 15:00:00", "no end"},
		{"Require a recent sign-in", 0, staff, "2030-03-29 09:12:00", "no end"},
		{"Require a recent sign-in", 1, staff, "2030-03-29 09:12:00", "Fri 10:12"},
	} {
		rule, err := authz.Compile(recipe(t, rulesGuide, c.heading, "").Services[c.service].Allow)
		kit.Check(t, err)
		c.user.AuthTime, err = time.ParseInLocation(time.DateTime, c.now, berlin)
		kit.Check(t, err)

		in := authz.Input{Session: &session.Session{Identity: c.user}, Now: c.user.AuthTime}
		got := "no end"
		if allowed, _ := rule.Allow(in); !allowed {
			got = "refused"
		} else if end := rule.AllowsUntil(in, in.Now.Add(12*time.Hour)); !end.IsZero() {
			got = end.In(berlin).Format("Mon 15:04")
		}
		if got != c.want {
			t.Errorf("%s, at %s: %s, want %s", c.heading, c.now, got, c.want)
		}
	}
}

func TestIdleRecipeAsksForThePassword(t *testing.T) {
	s := recipe(t, timeoutsGuide, "Require a password after 15 idle minutes", "").Services[0]
	user := session.Session{Identity: session.Identity{Groups: []string{"finance"}}}
	user.Identity.AuthTime = time.Now().Add(-s.IdleTimeout - time.Second)
	rules := authz.NewAuthorizer(authz.AuthorizerConfig{Clock: hostclock.Clock{}, Agent: authz.NoAgent{}})
	use, err := rules.Prepare(authz.Policy{
		Rules: map[string]authz.Rule{s.Name: {Allow: s.Allow, Require: session.Requirement(s.Require)}}})
	kit.Check(t, err)
	use()

	if err := rules.CheckRules(user, s.Name, netip.AddrPort{}); session.ReasonOf(err) != session.ReasonStepUp {
		t.Errorf("a new connection: %v", err)
	}
	if err := rules.CheckOpen(user, s.Name, netip.AddrPort{}); err != nil {
		t.Errorf("a connection in use: %v", err)
	}
}

func TestGuideShowsTheDefaultsOfSessions(t *testing.T) {
	got := recipe(t, timeoutsGuide, "Limit sessions", "services: [{name: a, upstream: '10.0.0.1:1', allow: true}]").Sessions
	want := config.Default().Sessions
	want.MaxAuthAge = want.AbsoluteTimeout
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
