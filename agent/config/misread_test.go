// SPDX-License-Identifier: Apache-2.0

package config

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func TestACommentMustNotSwallowALaterLine(t *testing.T) {
	const (
		staff = `"staff" in identity.groups`
		dba   = `&& "dba" in identity.groups`
		next  = "\n      "
	)
	escaped := strings.NewReplacer(`"`, `\"`).Replace

	for name, tc := range map[string]struct {
		value    string
		swallows bool
	}{
		"folded":                 {">-" + next + staff + " // employees" + next + dba, true},
		"in single quotes":       {"'" + staff + " // employees" + next + dba + "'", true},
		"in double quotes":       {`"` + escaped(staff+" // employees"+next+dba) + `"`, true},
		"with escapes":           {`"true \t&& \u0074rue // caf\xe9\` + next + `&& false"`, true},
		"without quotes":         {"true // employees" + next + "&& false", true},
		"on a line of its own":   {">" + next + staff + next + "// it's for DBAs" + next + dba, true},
		"after a URL":            {">-" + next + `identity.issuer == "https://id.test" // ours` + next + dba, true},
		"after a raw string":     {">-" + next + `identity.subject != r"\" // odd` + next + dba, true},
		"after a surrogate pair": {`"'\ud83d\ude00' != '' // odd` + next + `&& false"`, true},
		"before a minus":         {"1 < 3 // odd" + next + "- 1", true},
		"quoted in a remark":     {"true // note  " + next + "&& false\n    # was: true // note && false", true},
		"escapes after a tab":    {"\t" + `"true // caf\u00e9 \` + next + `&& false"`, true},
		"within parentheses":     {">-" + next + "(" + staff + " // employees" + next + dba + ")", true},

		"literal":                     {"|" + next + staff + " // employees" + next + dba, false},
		"a final comment":             {">-" + next + staff + next + dba + " // both", false},
		"a final comment in quotes":   {"'" + staff + " // employees" + next + "'", false},
		"a final comment, two lines":  {">-" + next + staff + " // employees," + next + "// but no guests", false},
		"an escape after a tab":       {"\t" + `"true // caf\u00e9"`, false},
		"two lines after a tab":       {"\t'true // it''s all," + next + "// even guests'", false},
		"a URL":                       {">-" + next + `identity.issuer == "https://id.test"` + next + dba, false},
		"a URL after an escape":       {">-" + next + `identity.issuer != 'it\'s https://id.test'` + next + dba, false},
		"an empty line ends it":       {">-" + next + staff + " // employees\n" + next + dba, false},
		"deeper indentation keeps it": {">-" + next + staff + " // employees" + next + "  " + dba, false},
		"an escaped line break":       {`"true // employees\n` + next + `&& false"`, false},
	} {
		_, err := parseText("services:\n  - name: db\n    upstream: a:1\n    allow: " + tc.value + "\n")
		isRefused := err != nil && strings.Contains(err.Error(), "swallows") && strings.Contains(err.Error(), "use |")
		if isRefused != tc.swallows || (err != nil && !isRefused) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The check depends on positions, which the YAML library reports differently for each way to write a value.
func TestNoLayoutHidesASwallowedLine(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	const indent = "\n      "

	for range 2000 {
		open, end, _ := strings.Cut(pick(">-"+indent+"|", ">"+indent+"|", "'|'", `"|"`, "|", "|"), "|")
		open = pick("", "  ", "\t", "&rule ") + open
		if !strings.Contains(open, ">") {
			open = pick("", "", indent) + open
		}

		lines := []string{"true"}
		for range random.IntN(3) {
			lines = append(lines, pick("&& true", "&& 1  <  2", "&& size([1]) == 1", "&& 2"+indent+"- 1 == 1"))
		}
		commented := random.IntN(len(lines))
		lines[commented] += pick(" // note", "//", "  // é, or 😀", " // see https://a.test/")
		for i := range lines {
			lines[i] += pick("", "", " ", "   ")
		}

		text := "services:\n  - name: db\n    upstream: a:1\n    allow: " + open + strings.Join(lines, indent) + end +
			pick("", "\n", "\n    protocol: tcp\n")
		text = strings.ReplaceAll(text, "\n", pick("\n", "\r\n"))

		_, err := parseText(text)
		isRefused := err != nil && strings.Contains(err.Error(), "swallows")
		if isRefused != (commented < len(lines)-1) || (err != nil && !isRefused) {
			t.Fatalf("%q: %v", text, err)
		}
	}
}

func TestEveryKindOfRuleIsCheckedForComments(t *testing.T) {
	const rule = "'true // all\n    && false'"

	for key, text := range map[string]string{
		"admins[0].allow":               "admins: [{roles: [view], allow: " + rule + "}]",
		"grants[0].give":                "grants: [{name: prod, max: 1h, give: " + rule + "}]",
		"grants[0].take":                "grants: [{name: prod, max: 1h, take: " + rule + "}]",
		"machines[0].allow":             "machines: [{name: ci, issuer: 'https://a.test', audience: x, allow: " + rule + "}]",
		"services[0].accounts[0].allow": "services: [{name: db, upstream: 'a:22', accounts: [{name: a, allow: " + rule + "}]}]",
		"services[0].allow":             "x-rule: &rule " + rule + "\nservices: [{name: db, upstream: 'a:1', allow: *rule}]",
	} {
		if _, err := parseText(text + "\n"); err == nil || !strings.Contains(err.Error(), key+": YAML joins") {
			t.Errorf("%s: %v", key, err)
		}
	}
}

func TestASuggestedRuleLosesNothingToAComment(t *testing.T) {
	rule := "identity.issuer != \"https://a.test\" // not them\n&& true"
	if _, hint := describeLoophole(0, rule, &Config{}); !strings.HasSuffix(hint, `(identity.issuer != "https://a.test" && true)`) {
		t.Error(hint)
	}
}

func TestATabInsideAnUnquotedValueIsAnError(t *testing.T) {
	const service = "services:\n  - name: db\n    allow: 'true'\n"
	const anchored = "services:\n  - name: db\n    upstream: a:1\n    allow: &rule"

	for text, wantKey := range map[string]string{
		service + "    upstream: 10.0.0.1\t5:9000\n":                            "services[0].upstream",
		service + "    upstream: a:1\n    listen: [127.0.0.1:1\t5]\n":           "services[0].listen[0]",
		service + "    upstream: a:1\n    listen: 127.0.0.1:1\t5\n":             "services[0].listen[0]",
		service + "    upstream: a:1\n    connectors: {env: pr\tod}\n":          "services[0].connectors.env",
		service + "    upstream: a:1\nsessions: {max: 1\t0}\n":                  "sessions.max",
		service + "    upstream: a:1\nsessions:\n  idle_timeout: 1\t5m\n":       "sessions.idle_timeout",
		anchored + "\t! (1 < 2)\n":                                              "services[0].allow",
		anchored + "\t\n      1 < 2\n":                                          "",
		anchored + " \t1 < 2\n":                                                 "",
		service + "    upstream:\t10.0.0.1:9000\t\n":                            "",
		service + "    upstream: 10.0.0.1:9000\t# a\ttab\n":                     "",
		service + "    upstream: a:1\n    listen: [\t:1\t,\t':2']\n":            "",
		"services:\n  - {name: db, upstream: 'a:1', allow: 'true\t|| false'}\n": "",
	} {
		_, err := parseText(text)
		isRefused := err != nil && strings.Contains(err.Error(), wantKey+": this value contains a tab")
		if isRefused != (wantKey != "") || (err != nil && !isRefused) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestBearerTokensLastADayByDefault(t *testing.T) {
	for keys, want := range map[string]time.Duration{
		"bearer: true":              24 * time.Hour,
		"bearer: true, max_age: 1h": time.Hour,
		"bearer: false":             time.Hour,
	} {
		c, err := parseText("machines: [{name: bot, issuer: 'https://a.test', audience: api, subjects: [bot], " + keys + "}]\n" +
			"services: [{name: db, upstream: 'a:1', allow: 'true'}]\n")
		if err != nil || c.Machines[0].MaxAge != want {
			t.Errorf("%s: %v, %+v", keys, err, c)
		}
	}
}
