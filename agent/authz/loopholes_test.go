// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/internal/service/loophole"
	"github.com/curfew-proxy/curfew/internal/session"
)

var inFull = strings.NewReplacer("GROUPS", "identity.groups", "ISSUER", "identity.issuer",
	"OFFICE", `cidr("10.0.0.0/8").containsIP(source)`)

// wantLoopholes checks rules by what they should have. " AND " separates a service's rule from an account's.
func wantLoopholes(t *testing.T, providers []loophole.Provider, cases map[loophole.Kind][]string) {
	t.Helper()
	for want, list := range cases {
		for _, text := range list {
			rules := strings.Split(inFull.Replace(text), " AND ")
			for _, rule := range rules {
				if _, err := CompileWeb(rule); err != nil {
					t.Fatalf("%s: %v", rule, err)
				}
			}
			if got := FindLoophole(rules, providers); got != want {
				t.Errorf("%s: loophole %d, want %d", text, got, want)
			}
		}
	}
}

func TestLoopholesAtOneProvider(t *testing.T) {
	wantLoopholes(t, []loophole.Provider{{Issuer: "corp", HasScopes: true}}, map[loophole.Kind][]string{
		loophole.None: {
			`true`, `false`, `"dba" in GROUPS`, `!!("dba" in GROUPS)`, `!("hwk" in identity.amr)`,
			`"staff" in GROUPS && !("temps" in GROUPS)`,
			`"staff" in GROUPS AND !("temps" in GROUPS)`, `!("temps" in GROUPS) AND "dba" in GROUPS`,
			`!("temps" in GROUPS) && OFFICE && sets.intersects(GROUPS, ["a", "b"])`,
			`("a" in GROUPS || "b" in GROUPS) && !("temps" in GROUPS) || identity.subject == "root"`,
			`!("temps" in GROUPS || !("staff" in GROUPS))`,
			`size(GROUPS) > 0 && GROUPS.all(g, g != "temps")`,
			`GROUPS.exists(g, g != "temps")`,
			`"dba" in GROUPS || OFFICE`, `"dba" in GROUPS ? true : OFFICE`,
			`"dba" in GROUPS || !("dba" in GROUPS) && OFFICE`,
			`"dba" in GROUPS ? request.method != "DELETE" : request.method == "GET"`,
			`"dba" in GROUPS && request.method != "DELETE" || !("dba" in GROUPS) && request.method == "GET"`,
			`connector.labels.team in GROUPS`,
			`"dba" in GROUPS && !identity.email_unverified && identity.email != "" && has(identity.name)`,
			`service.name == "identity.name" && node.name == "db1"`,
			`identity.email in ["a@example.com"]`, `"dba" in GROUPS && identity.email.endsWith("@example.com")`,
			`identity.email != "bob@example.com"`,
			`session.method == "control" && identity.name == "backup"`, `ISSUER == "control" && !("ci" in GROUPS)`,
			`identity.subject == "00u1" && identity.name == "Alice"`,
		},
		loophole.ExcludesGroup: {
			`!("temps" in GROUPS)`, `("temps" in GROUPS) == false`, `size(GROUPS) == 0`,
			`true AND !("temps" in GROUPS)`, `!("temps" in GROUPS) AND OFFICE`,
			`!sets.intersects(GROUPS, ["a", "b"])`,
			`!GROUPS.exists(g, g.startsWith("ext-"))`, `GROUPS.all(g, g != "temps")`,
			`"dba" in GROUPS || !("temps" in GROUPS)`,
			`"prod" in grants && !("temps" in GROUPS)`,
			`("dba" in GROUPS || OFFICE) && !("temps" in GROUPS)`,
			`!("a" in GROUPS && "b" in GROUPS)`,
			`"temps" in GROUPS ? false : OFFICE`, `"temps" in GROUPS ? OFFICE : true`,
			`!("temps" in GROUPS ? true : OFFICE)`,
			`"temps" in GROUPS && OFFICE || !("temps" in GROUPS)`,
			`ISSUER == "corp" && session.method == "device" && !("temps" in GROUPS)`,
		},
		loophole.EditableName: {
			`identity.name == "Alice"`, `identity.name != "Bob"`, `identity.user_name in ["alice"]`,
			`"dba" in GROUPS && identity.name.startsWith("A")`, `"dba" in GROUPS || identity.name == "Alice"`,
			`identity.name == "Alice" ? request.method != "DELETE" : request.method == "GET"`,
		},
	})
}

func TestSAMLUsersCannotDropTheirGroups(t *testing.T) {
	wantLoopholes(t, []loophole.Provider{{Issuer: "corp"}}, map[loophole.Kind][]string{
		loophole.None: {`!("temps" in GROUPS)`},
	})
}

func TestLoopholesAtAPublicProvider(t *testing.T) {
	wantLoopholes(t, []loophole.Provider{{Issuer: "world", HasScopes: true, IsPublic: true}}, map[loophole.Kind][]string{
		loophole.None: {
			`false`, `"acme/dba" in GROUPS`, `true AND "acme/dba" in GROUPS`, `OFFICE`, `"prod" in grants`,
			`identity.subject in ["17", "18"]`, `identity.email.endsWith("@example.com")`,
			`identity.email.startsWith(node.name)`, `sets.intersects(GROUPS, [service.name])`,
			`session.method == "token"`, `ISSUER != "world"`,
			`identity.email in ["a@example.com", "b@gmail.com"]`, `identity.email == "b@gmail.com"`,
			`identity.email.endsWith(".example.com")`, `identity.email.matches("@example[.]com$")`,
			`identity.email.startsWith("adm-") && identity.email.endsWith("@example.com")`,
			`GROUPS.exists(g, g.startsWith("acme/"))`,
		},
		loophole.Anybody: {
			`true`, `(true)`, `true AND true`, `"acme" in GROUPS || true`, `ISSUER == "world"`, `now.getHours() < 18`,
			`request.method == "GET"`, `identity.subject != "17"`, `identity.email != ""`, `"otp" in identity.amr`, `!OFFICE`,
			`identity.email.endsWith("@gmail.com")`, `identity.email.endsWith("example.com")`,
			`identity.email.contains("@example.com")`, `identity.email.startsWith("alice")`, `size(GROUPS) > 0`,
		},
	})
}

func TestLoopholesWithSeveralIssuers(t *testing.T) {
	providers := []loophole.Provider{{Issuer: "corp", HasScopes: true}, {Issuer: "partner", HasScopes: true}}
	wantLoopholes(t, providers, map[loophole.Kind][]string{
		loophole.None: {
			`true`, `OFFICE`, `"prod" in grants`, `"hwk" in identity.amr`,
			`ISSUER == "corp" && "dba" in GROUPS`, `ISSUER == "corp" AND "dba" in GROUPS`,
			`ISSUER in ["corp", "partner", "control"] && "dba" in GROUPS`,
			`ISSUER != "partner" && identity.subject == "00u1"`,
			`identity.email == "a@example.com"`, `ISSUER == "corp" || identity.email.endsWith("@example.com")`,
			`ISSUER == "corp" && "dba" in GROUPS || ISSUER == "partner" && "ops" in GROUPS`,
			`ISSUER == "corp" ? "dba" in GROUPS : "ops" in GROUPS`,
			`{"corp": "dba", "partner": "ops"}[ISSUER] in GROUPS`,
			`session.method == "control" && identity.subject == "backup"`,
			`ISSUER == "control" && "dba" in GROUPS`,
		},
		loophole.AnyIssuer: {
			`"dba" in GROUPS`, `identity.subject == "00u1"`,
			`ISSUER == "corp" && "dba" in GROUPS || "ops" in GROUPS`, `ISSUER == "corp" || "ops" in GROUPS`,
			`ISSUER != "control" && "dba" in GROUPS`, `service.name != "identity.issuer" && "dba" in GROUPS`,
			`"dba" in GROUPS ? request.method != "DELETE" : request.method == "GET"`,
		},
	})

	twoClients := []loophole.Provider{{Issuer: "corp", HasScopes: true}, {Issuer: "corp"}}
	wantLoopholes(t, twoClients, map[loophole.Kind][]string{loophole.None: {`"dba" in GROUPS`}})
}

func TestAnAddressCountsOnlyIfItIsVerified(t *testing.T) {
	const bob = "bob@example.com"
	for _, tc := range []struct {
		rule   string
		user   session.Identity
		method string
		want   bool
	}{
		{`identity.email == "` + bob + `"`, session.Identity{Email: bob, EmailVouched: true}, session.MethodBrowser, true},
		{`identity.email == "` + bob + `"`, session.Identity{Email: bob, EmailDoubted: true}, session.MethodBrowser, false},
		{`!identity.email_unverified`, session.Identity{Email: bob, EmailDoubted: true}, session.MethodBrowser, false},

		// Bob has removed the scope "email" from the link.
		{`identity.email != "` + bob + `"`, session.Identity{}, session.MethodBrowser, false},
		{`identity.email != "` + bob + `"`, session.Identity{Email: "al@example.com"}, session.MethodBrowser, true},
		{`identity.email != "` + bob + `"`, session.Identity{}, session.MethodControl, true},
		{`identity.subject == "" || identity.email == "` + bob + `"`, session.Identity{}, session.MethodBrowser, true},
	} {
		program, err := Compile(tc.rule)
		if err != nil {
			t.Fatal(err)
		}

		got, err := program.Allow(Input{Session: &session.Session{Identity: tc.user, Method: tc.method}})
		if got != tc.want || err != nil {
			t.Errorf("%s for %+v (%s): %t, %v", tc.rule, tc.user, tc.method, got, err)
		}
	}
}
