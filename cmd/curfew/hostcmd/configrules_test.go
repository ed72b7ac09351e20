// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/session"
)

const oneService = "services:\n- name: app\n  upstream: 10.0.0.5:9000\n"

// placesOfRules has a configuration for each key with a rule about a user. RULE stands for that key and its value.
var placesOfRules = []struct{ key, text string }{
	{"allow", oneService + "  RULE\n"},
	{"allow", oneService + "  protocol: http\n  host: app.example.com\n  RULE\n"},
	{"allow", oneService + "  protocol: redis\n  upstream_tls: {}\n  allow: true\n" +
		"  accounts:\n  - name: a\n    password_file: p\n    RULE\n"},
	{"allow", oneService + "  allow: true\nadmins:\n- roles: view\n  RULE\n"},
	{"give", oneService + "  allow: '\"g\" in grants'\ngrants:\n- name: g\n  max: 1h\n  RULE\n"},
	{"take", oneService + "  allow: '\"g\" in grants'\ngrants:\n- name: g\n  max: 1h\n  RULE\n"},
}

// checkText returns the problems of a configuration, and its warnings about rules.
func checkText(t *testing.T, text string) (problems config.Problems, warnings []string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "curfew.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	hooks := configHooks(t.Context(), false)
	hooks.Warn = func(p *config.Problem) {
		if strings.HasPrefix(p.Message, "the rule ") {
			warnings = append(warnings, p.Message)
		}
	}
	_, err := config.Load(path, hooks)
	problems, _ = errors.AsType[config.Problems](err)
	return problems, warnings
}

func TestHintForARuleWorks(t *testing.T) {
	const dba = `'"dba" in identity.groups'`
	const both = `'sets.intersects(identity.groups, ["dba", "sre"])'`
	for wrong, want := range map[string]string{
		`dba`: dba, `"dba"`: dba, `'"dba"'`: dba, `[dba]`: dba, `“dba”`: dba,
		`[dba, sre]`: both, `dba, sre`: both, `'["dba", "sre"]'`: both, `[“dba”, “sre”]`: both,
		`identity.groups == "dba"`: dba, `identity.groups = "dba"`: dba, `'"dba" == identity.groups'`: dba,
		`dba in identity.groups`: dba, `“dba” in identity.groups`: dba, `‘“dba” in identity.groups’`: dba,

		`db-admins`:                    `'"db-admins" in identity.groups'`,
		`[Domain Admins]`:              `'"Domain Admins" in identity.groups'`,
		`“O’Brien” in identity.groups`: `'"O’Brien" in identity.groups'`,
		`‘dba’ in identity.groups`:     `"'dba' in identity.groups"`,

		`identity.groups == "a" || identity.groups == "b"`: `'"a" in identity.groups || "b" in identity.groups'`,

		// These have no correction, and get an example.
		`identity.grups`: dba, `identity.groups != "temps"`: dba, `a or b`: dba, `{groups: [a]}`: dba, `[]`: dba,
		`['"a" in identity.groups']`: dba,

		// As names of groups, these would give valid rules that refuse everybody.
		`10.0.0.0/8`: dba, `10.0.0.5`: dba, `fd00::/8`: dba, `[sre, 10.0.0.0/8]`: dba, `[everyone]`: dba,
		`alice@example.com`: dba, `[alice@example.com, bob@example.com]`: dba,
	} {
		for _, place := range placesOfRules {
			with := func(rule string) string { return strings.Replace(place.text, "RULE", place.key+": "+rule, 1) }

			problems, _ := checkText(t, with(wrong))
			if len(problems) == 0 || !strings.HasSuffix(problems[0].Hint, " "+place.key+": "+want) {
				t.Errorf("%s\nwant the hint %s, have %v", with(wrong), want, problems)
			}
			if problems, warnings := checkText(t, with(want)); problems != nil || warnings != nil {
				t.Errorf("%s\n%v %v", with(want), problems, warnings)
			}
		}
	}
}

func TestHintForAuthenticatedNamesTrue(t *testing.T) {
	problems, _ := checkText(t, oneService+"  allow: authenticated\n")
	if len(problems) != 1 || !strings.Contains(problems[0].Hint, "true allows everyone who is signed in") {
		t.Errorf("have %v", problems)
	}
}

func TestHintForAMachineNamesNoGroups(t *testing.T) {
	const machine = oneService + "  allow: true\nmachines:\n- name: ci\n  issuer: https://ci\n  audience: a\n  allow: "
	for _, wrong := range []string{"dba", "[dba, sre]", "claims.sub == “ci”"} {
		problems, _ := checkText(t, machine+wrong)
		if len(problems) != 1 {
			t.Fatalf("%s: %v", wrong, problems)
		}

		_, rule, _ := strings.Cut(problems[0].Hint, "allow: ")
		if problems, _ := checkText(t, machine+rule); problems != nil {
			t.Errorf("the hint for %s: %v", wrong, problems)
		}
	}
}

func TestRulesThatUsersCanPassAreRefused(t *testing.T) {
	const (
		corp    = "providers:\n- {name: corp, issuer: 'https://id.example.com', client_id: c}\n"
		partner = "- {name: partner, issuer: 'https://id.example.net', client_id: c}\n"
		gitlab  = "providers:\n- {name: lab, issuer: 'https://gitlab.com', client_id: c}\n"
	)
	for _, tc := range []struct{ providers, rule, want string }{
		{corp, `'!("contractors" in identity.groups)'`, "excludes a group"},
		{"", `'!("contractors" in identity.groups)'`, "excludes a group"},
		{corp + partner, `'!("contractors" in identity.groups)'`, "excludes a group"},
		{corp, `identity.name == "Alice"`, "a name that users can change"},
		{corp + partner, `'"dba" in identity.groups'`, "but not the issuer"},
		{gitlab, `true`, "anyone who registers at https://gitlab.com"},
	} {
		for _, place := range placesOfRules {
			if tc.rule == "true" && strings.Contains(place.text, "allow: true") {
				continue // the service's own rule is the fault there
			}
			with := func(rule string) string {
				return tc.providers + strings.Replace(place.text, "RULE", place.key+": "+rule, 1)
			}

			problems, _ := checkText(t, with(tc.rule))
			if len(problems) != 1 || !strings.Contains(problems[0].Message, tc.want) {
				t.Errorf("%s\n%v", with(tc.rule), problems)
				continue
			}

			_, safe, _ := strings.Cut(problems[0].Hint, "as in: ")
			if problems, _ := checkText(t, with("'"+safe+"'")); problems != nil {
				t.Errorf("the hint for %s doesn't load: %v", tc.rule, problems)
			}
			created := session.Identity{Issuer: session.MethodControl, Name: "Alice", Groups: []string{"dba"}}
			if !admits(t, safe, created, session.MethodControl) {
				t.Errorf("the hint for %s shuts out created sessions: %s", tc.rule, safe)
			}
		}
	}
}

func admits(t *testing.T, rule string, user session.Identity, method string) bool {
	program, err := authz.Compile(rule)
	if err != nil {
		t.Fatal(err)
	}

	allowed, _ := program.Allow(authz.Input{Session: &session.Session{Identity: user, Method: method}})
	return allowed
}

func TestHintsKeepTheUsersWhoWereNoProblem(t *testing.T) {
	const corp = "providers:\n- {name: corp, issuer: 'https://id.example.com', client_id: c}\n"
	employee := session.Identity{Issuer: "https://id.example.com", Subject: "e", Groups: []string{"dba"}}

	const partner = "- {name: partner, issuer: 'https://id.example.net', client_id: c}\n"
	for rule, providers := range map[string]string{
		`true`: corp + "- {name: lab, issuer: 'https://gitlab.com', client_id: c}\n",

		`"dba" in identity.groups || identity.name=="backup"`:            corp,
		`identity.user_name in ["al", "bo"] || "dba" in identity.groups`: corp + partner,
		`"dba" in identity.groups && identity.user_name != "bob"`:        corp + partner,

		`identity.issuer == "https://id.example.com" && ("dba" in identity.groups || identity.name == "al")`: "providers:\n" +
			partner + strings.TrimPrefix(corp, "providers:\n"),
	} {
		with := func(rule string) string { return providers + oneService + "  allow: '" + rule + "'" }
		problems, _ := checkText(t, with(rule))
		if len(problems) != 1 {
			t.Fatalf("%s: %v", rule, problems)
		}

		_, safe, _ := strings.Cut(problems[0].Hint, "as in: ")
		if problems, _ := checkText(t, with(safe)); problems != nil || !admits(t, safe, employee, session.MethodBrowser) {
			t.Errorf("the hint for %s is %s: %v", rule, safe, problems)
		}
	}
}

func TestHintsAdmitNobodyWhomANameExcluded(t *testing.T) {
	const corp = "providers:\n- {name: corp, issuer: 'https://id.example.com', client_id: c}\n"
	excluded := session.Identity{Issuer: "https://id.example.com", Subject: "7", Name: "ext-bob", Groups: []string{"dba"}}

	for _, rule := range []string{
		`"dba" in identity.groups && identity.name.lowerAscii() != "ext-bob"`,
		`"dba" in identity.groups && !identity.name.startsWith("ext-")`,
		`"dba" in identity.groups && "ext-bob" != identity.name`,
		`identity.name.split("-")[0] == "staff"`,
	} {
		with := func(rule string) string { return corp + oneService + "  allow: '" + rule + "'" }
		problems, _ := checkText(t, with(rule))
		if len(problems) != 1 {
			t.Fatalf("%s: %v", rule, problems)
		}

		_, safe, _ := strings.Cut(problems[0].Hint, "as in: ")
		if problems, _ := checkText(t, with(safe)); problems != nil || admits(t, safe, excluded, session.MethodBrowser) {
			t.Errorf("the hint for %s is %s: %v", rule, safe, problems)
		}
	}
}

func TestAnotherConditionMakesARuleSafe(t *testing.T) {
	const (
		gitlab  = "providers:\n- {name: lab, issuer: 'https://gitlab.com', client_id: c}\n" + oneService
		account = "  protocol: redis\n  upstream_tls: {}\n  accounts:\n  - name: a\n    password_file: p\n    allow: "
	)
	for _, rest := range []string{
		`  allow: identity.email == "a@example.com"`,
		"  allow: true\n  opa: {url: 'http://127.0.0.1:8181/v1/data/curfew/decision'}",
		"  allow: true\n" + account + `'"acme/dba" in identity.groups'`,
		`  allow: '"acme" in identity.groups'` + "\n" + account + `'!("acme/temps" in identity.groups)'`,
	} {
		if problems, warnings := checkText(t, gitlab+rest); problems != nil || warnings != nil {
			t.Errorf("%s\n%v %v", rest, problems, warnings)
		}
	}
}

func TestHintForAURLAsUpstream(t *testing.T) {
	for upstream, want := range map[string]string{
		"https://wiki.internal":       "use wiki.internal:443, and add protocol: http and upstream_tls: {}",
		"http://[::1]:3000/wiki":      "use '[::1]:3000', and add protocol: http to",
		"postgres://me:geheim@db/app": "use db:5432, and add protocol: postgres to",
		"tcp://db:9000":               "use db:9000",
	} {
		problems, _ := checkText(t, "services:\n- name: app\n  allow: true\n  upstream: "+upstream)
		if len(problems) != 1 || !strings.HasPrefix(problems[0].Hint, want) {
			t.Errorf("%s: %v", upstream, problems)
		} else if strings.Contains(problems[0].Error(), "geheim") {
			t.Errorf("the log would get the password: %v", problems[0])
		}
	}
}
