// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func catalogOf(addresses ...string) Catalog {
	c := Catalog{Agent: "gw:8443", UpRuns: true, Gateways: []string{"node:8443"}}
	for i, text := range addresses {
		c.Offers = append(c.Offers, Redirect{KnownAs: text, Service: fmt.Sprint("s", i), Port: uint16(20000 + i)})
	}
	return c
}

func (f *fakeSystem) survey(c Catalog) Report {
	f.t.Helper()
	report, err := f.Survey(f.t.Context(), alice, c)
	f.must(err)
	return report
}

func TestWhatCanBeInstalled(t *testing.T) {
	f := newFakeSystem(t, "10.0.0.9 Printer\r\n127.0.1.1 laptop\n10.0.0.8 both\nfd00::8 both\n# 10.0.0.7 db")
	f.dns = map[string][]netip.Addr{"gw": {netip.MustParseAddr("::ffff:10.0.0.2"), netip.MustParseAddr("10.0.0.1")}}

	for offers, want := range map[string]string{
		"DB:1":          "{{db:1 s0 20000 []} new",
		"printer:1":     "[10.0.0.9]} new",
		"gw:5432":       "[10.0.0.1 10.0.0.2]} new",
		"gw:8443":       "unusable it's an agent's address",
		"10.0.0.2:8443": "unusable it's an agent's address",
		"10.0.0.3:8443": "new",
		"node:1":        "unusable an agent also uses this name",
		"laptop:1":      "unusable line 2 of /etc/hosts maps the name to 127.0.1.1",
		"both:1":        "unusable line 4",
		"db:1,DB:1":     "unusable s0, s1 all use this address",
		"a\x1b\nb:1":    `{{"a\x1b\nb:1" s0 20000 []} unusable`,
	} {
		report := f.survey(catalogOf(strings.Split(offers, ",")...))
		if got := fmt.Sprint(report.Addresses); !strings.Contains(got, want) || report.Warnings() != nil {
			t.Errorf("%q: got %s, want %s", offers, got, want)
		}

		plan := report.Plan()
		if _, err := f.Check(alice, plan); err != nil || (plan.Redirects == nil) != strings.Contains(want, "unusable") {
			t.Errorf("%q: the plan is %v: %v", offers, plan, err)
		}
	}
}

func TestHighestPortNeedsARoute(t *testing.T) {
	f := newFakeSystem(t, "")
	c := catalogOf("10.0.0.1:65535", "10.0.0.1:1")
	f.must(f.Apply(alice, f.survey(c).Plan()))

	for offline, want := range map[bool]Condition{false: Installed, true: Unrouted} {
		f.offline = offline
		if got := f.survey(c).Addresses[0]; got.State != want {
			t.Errorf("offline %t: got %+v", offline, got)
		}
	}
}

func TestAddressOfAnotherAgentIsNamed(t *testing.T) {
	f := newFakeSystem(t, "")
	f.must(f.Apply(alice, planOf("staging:1", "db:1")))

	if entry := f.survey(catalogOf("db:1")).Addresses[0]; !strings.Contains(entry.Problem, "at staging:1") {
		t.Errorf("got %+v", entry)
	}
}

func TestBadEntriesLeaveTheRestUsable(t *testing.T) {
	f := newFakeSystem(t, "10.0.0.9 shop wiki\n")
	c := catalogOf("db:1", "shop:443", "wiki:443", "wiki:22", "odd:1")
	c.Offers[4].Service = "a b"
	c.Offers = append(c.Offers, Redirect{KnownAs: "10.0.0.9:22", Service: "s3", Port: 20003})

	report := f.survey(c)
	f.must(f.Apply(alice, report.Plan()))
	if got := knownAsOf(report.In(Unusable)); got != "odd:1, shop:443, wiki:443" {
		t.Errorf("unusable: %s", got)
	}
}

func TestGatewaysAreLookedUpOnce(t *testing.T) {
	f := newFakeSystem(t, "")
	f.survey(catalogOf("10.0.0.1:8443", "10.0.0.2:8443", "10.0.0.3:8443"))
	if len(f.asked) != 2 {
		t.Errorf("looked up %v", f.asked)
	}
}

func TestAgentKeepsItsNameInEachSpelling(t *testing.T) {
	f := newFakeSystem(t, "")
	c := catalogOf("gw:1", "wiki:1")
	c.Agent = "gw.:8443"
	c.Gateways = []string{"Wiki:8443"}
	if plan := f.survey(c).Plan(); slices.ContainsFunc(plan.Redirects, Redirect.needsHostsLine) {
		t.Errorf("the plan hides a gateway: %v", plan)
	}

	if _, err := f.Check(alice, planOf(c.Agent, "gw:1")); err == nil {
		t.Error("root accepts a line that hides the agent")
	}
}

func TestSurveyFindsWhatHasChanged(t *testing.T) {
	for _, tc := range []struct {
		change          func(*fakeSystem, *Catalog)
		states, warning string
		questions       int
	}{
		{func(*fakeSystem, *Catalog) {}, "installed installed", "", 0},
		{func(f *fakeSystem, _ *Catalog) { f.dns = nil }, "installed installed", "", 0},
		{func(_ *fakeSystem, c *Catalog) { *c = Catalog{Agent: c.Agent, Unknown: true} }, "installed installed", "", 0},
		{func(f *fakeSystem, _ *Catalog) { f.rules = "" }, "lost lost", "db:1, gw:2 are missing", 0},
		{func(f *fakeSystem, _ *Catalog) { f.write(hostsPath, "") }, "lost installed", "db:1 are missing", 0},
		{func(f *fakeSystem, _ *Catalog) { f.offline = true }, "installed installed", "", 0},
		{func(f *fakeSystem, _ *Catalog) { f.routed = false }, "installed outdated", "gw:2: its routing rule is missing", 0},
		{func(f *fakeSystem, _ *Catalog) {
			f.offline = true
			f.routed = false
		}, "installed unrouted", "gw:2: this computer has no route", 0},
		{func(_ *fakeSystem, c *Catalog) { c.Offers[0].Port = 5 }, "outdated installed", "s0 now uses port 5", 0},
		{func(_ *fakeSystem, c *Catalog) { c.Offers[0].Port = 0 }, "unusable installed",
			"another program could respond on port 20000 because s0 has no open port", 0},
		{func(f *fakeSystem, c *Catalog) {
			f.rules = ""
			c.Offers = []Redirect{{KnownAs: "db:1", Service: "s0"}}
		}, "unusable obsolete", "db:1, gw:2 are missing", 0},
		{func(_ *fakeSystem, c *Catalog) { c.Offers[0].Service = "a" }, "outdated installed", "now belongs to a", 1},
		{func(_ *fakeSystem, c *Catalog) { c.Offers[0].KnownAs = "e:1" }, "obsolete new installed",
			"any of your services: db:1", 1},
		{func(f *fakeSystem, _ *Catalog) { f.dns["gw"][0] = f.dns["gw"][0].Next() }, "installed outdated", "IP address changed", 1},
		{func(_ *fakeSystem, c *Catalog) { c.Gateways = []string{"db:8443"} }, "unusable installed", "hides that agent", 0},
	} {
		f := newFakeSystem(t, "")
		f.dns = map[string][]netip.Addr{"gw": {netip.MustParseAddr("10.0.0.1")}}
		c := catalogOf("db:1", "gw:2")
		f.must(f.Apply(alice, f.survey(c).Plan()))

		tc.change(f, &c)
		report := f.survey(c)
		var states []string
		for _, e := range report.Addresses {
			states = append(states, string(e.State))
		}
		warnings := strings.Join(report.Warnings(), "\n")
		warnsRightly := (warnings == "") == (tc.warning == "") && strings.Contains(warnings, tc.warning)
		if strings.Join(states, " ") != tc.states || !warnsRightly {
			t.Errorf("got %v and %q, want %s and %q", states, warnings, tc.states, tc.warning)
		}

		state, err := f.State()
		f.must(err)
		if asked := state.Unconfirmed(alice, report.Plan()); len(asked) != tc.questions {
			t.Errorf("%s, %s: the user is asked about %v", tc.states, tc.warning, asked)
		}
	}
}

func TestOtherSystemsGetUntestedStepsForNames(t *testing.T) {
	ip := freeAddress("db", nil)
	if got := ManualDestinations([]string{"DB:1", "10.0.0.5:1", "no port"}); fmt.Sprint(got) != "["+ip.String()+":1]" {
		t.Errorf("the destinations are %v, but the steps use %s", got, ip)
	}

	for goos, want := range map[string]string{
		"darwin":  fmt.Sprintf("to %s port 1 -> 127.0.0.1 port 20000\n", ip),
		"windows": fmt.Sprintf("curfew connect --keep-open --agent gw:1 --listen %s:1 s0\n", ip),
	} {
		steps, err := ManualSteps(goos, planOf("gw:1", "db:1", "10.0.0.5:1"))
		for _, text := range []string{want, "UNTESTED", ip.String() + " db ",
			"No instructions are available for 10.0.0.5:1"} {
			if err != nil || !strings.Contains(steps, text) {
				t.Errorf("%s: %v: no %q in\n%s", goos, err, text, steps)
			}
		}
	}
}
