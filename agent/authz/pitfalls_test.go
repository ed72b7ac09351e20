// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"strings"
	"testing"
)

func TestPitfalls(t *testing.T) {
	inFull := strings.NewReplacer("GROUPS", "identity.groups", "OFFICE", `cidr("10.0.0.0/8").containsIP(source)`)
	for _, tc := range []struct {
		excludesGroup, readsName bool
		rules                    []string
	}{
		{rules: []string{
			`true`, `false`, `"dba" in GROUPS`, `!!("dba" in GROUPS)`, `!("hwk" in identity.amr)`,
			`"staff" in GROUPS && !("temps" in GROUPS)`,
			`!("temps" in GROUPS) && OFFICE && sets.intersects(GROUPS, ["a", "b"])`,
			`("a" in GROUPS || "b" in GROUPS) && !("temps" in GROUPS) || identity.subject == "root"`,
			`!("temps" in GROUPS || !("staff" in GROUPS))`,
			`size(GROUPS) > 0 && GROUPS.all(g, g != "temps")`,
			`GROUPS.exists(g, g != "temps")`,
			`"dba" in GROUPS || OFFICE`,
			`"dba" in GROUPS ? true : OFFICE`,
			`"dba" in GROUPS ? request.method != "DELETE" : request.method == "GET"`,
			`connector.labels.team in GROUPS`,
			`"dba" in GROUPS && !identity.email_unverified && identity.email != "" && has(identity.name)`,
			`service.name == "identity.email" && node.name == "db1"`,
		}},
		{excludesGroup: true, rules: []string{
			`!("temps" in GROUPS)`, `("temps" in GROUPS) == false`, `size(GROUPS) == 0`,
			`!sets.intersects(GROUPS, ["a", "b"])`,
			`!GROUPS.exists(g, g.startsWith("ext-"))`,
			`GROUPS.all(g, g != "temps")`,
			`"dba" in GROUPS || !("temps" in GROUPS)`,
			`"prod" in grants && !("temps" in GROUPS)`,
			`("dba" in GROUPS || OFFICE) && !("temps" in GROUPS)`,
			`!("a" in GROUPS && "b" in GROUPS)`,
			`"temps" in GROUPS ? false : OFFICE`,
			`"temps" in GROUPS ? OFFICE : true`,
		}},
		{readsName: true, rules: []string{
			`identity.name == "Alice"`, `identity.email in ["a@example.com"]`,
			`"dba" in GROUPS && identity.email.endsWith("@example.com")`,
		}},
		{excludesGroup: true, readsName: true, rules: []string{`identity.name != "Bob" && !("temps" in GROUPS)`}},
	} {
		for _, rule := range tc.rules {
			rule = inFull.Replace(rule)
			if _, err := CompileWeb(rule); err != nil {
				t.Fatalf("%s: %v", rule, err)
			}

			excludesGroup, readsName := Pitfalls(rule)
			if excludesGroup != tc.excludesGroup || readsName != tc.readsName {
				t.Errorf("%s: excludes a group: %t, reads a name: %t", rule, excludesGroup, readsName)
			}
		}
	}
}
