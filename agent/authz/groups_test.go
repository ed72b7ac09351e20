// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/authz/opa"
)

func TestGroupsOfAPolicy(t *testing.T) {
	const all = "*"
	for expr, want := range map[string]string{
		`true`:                          "",
		`identity.email == "dba"`:       "",
		`"dba" in identity.groups`:      "dba",
		`"dba" in .identity.groups`:     "dba",
		`!("temps" in identity.groups)`: "temps",
		`"a" in identity.groups || "a" in identity.amr && "b" in identity.groups`: "a b",
		`identity.groups.exists(g, g == "dba" || "sre" == g || g in ["x"])`:       "dba sre x",
		`sets.intersects(identity.groups, ["dba", "sre"])`:                        "dba sre",
		`sets.intersects(["dba"], identity.groups)`:                               "dba",
		`sets.contains(identity.groups, ["dba"])`:                                 "dba",

		`sets.contains(["dba"], identity.groups)`:          all,
		`sets.equivalent(identity.groups, ["dba"])`:        all,
		`identity.groups.all(g, g == "dba")`:               all,
		`identity.groups.exists(g, g != "dba")`:            all,
		`identity.groups.exists(g, g == "a" || true)`:      all,
		`identity.groups.exists(g, g.startsWith("db"))`:    all,
		`identity.groups.exists_one(g, g == "a")`:          all,
		`identity.groups == ["dba"]`:                       all,
		`identity.groups in [["dba"]]`:                     all,
		`identity.groups[0] == "dba"`:                      all,
		`size(identity.groups) < 3`:                        all,
		`has(identity.groups)`:                             all,
		`service.name in identity.groups`:                  all,
		`[identity].exists(i, "dba" in i.groups)`:          all,
		`["a"].exists(g, g in identity.groups)`:            all,
		`sets.intersects(identity.groups, [service.name])`: all,
	} {
		if _, err := Compile(expr); err != nil {
			t.Fatalf("%s: %v", expr, err)
		}
		for _, p := range []Policy{{Rules: map[string]Rule{"db": {Allow: expr}}},
			{Admins: []AdminRule{{Allow: expr}}}} {
			names, any := p.Groups()
			if got := strings.Join(names, " "); any != (want == all) || !any && got != want {
				t.Errorf("%s: %q, all %v; want %q", expr, got, any, want)
			}
		}
	}
	if _, any := (Policy{Engines: []opa.Config{{}}}).Groups(); !any {
		t.Error("a policy engine can use any group")
	}
}

func TestAdmittingGroups(t *testing.T) {
	for expr, want := range map[string]string{
		`"a" in identity.groups && ("b" in identity.groups || source == "::1")`: "a b",
		`"a" in identity.groups && !("b" in identity.groups)`:                   "a",
		`"a" in identity.groups || !("a" in identity.groups)`:                   "",
		`identity.groups.exists(g, g == "a") && source == "::1"`:                "a",
		`!identity.groups.exists(g, g == "a")`:                                  "",
		`("a" in identity.groups) == false`:                                     "",
		`"a" in identity.groups ? source == "::1" : true`:                       "",
		`["x"].all(x, !("a" in identity.groups))`:                               "",
		`"a" in identity.groups && size(identity.groups) < 3`:                   "",
	} {
		p := Policy{Rules: map[string]Rule{"db": {Allow: expr}}}
		if got := strings.Join(p.AdmittingGroups(), " "); got != want {
			t.Errorf("%s: %q, want %q", expr, got, want)
		}
	}
}
