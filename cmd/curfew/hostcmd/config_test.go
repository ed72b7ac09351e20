// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/config"
)

func TestConfigurationOfGrants(t *testing.T) {
	const service = `services: [{name: db, upstream: "127.0.0.1:7", allow: '"prod" in grants'}]` + "\n"
	const prod = "grants: [{name: prod, max: 30d}]\n"
	for text, want := range map[string]string{
		prod:                               "",
		"":                                 `no one can get the "prod" grant`,
		"grants: [{name: prdo, max: 1h}]":  "grants[0].name: no rule refers to this grant",
		"grants: [{name: prod}]":           "grants[0].max: is missing",
		"grants: [{name: prod, max: 31d}]": "between 1s and 30d",
		"grants: [{name: 'a:b', max: 1h}]": "not a valid name",
		"grants: [{name: prod, max: 1h}, {name: prod, max: 2h}]":        "duplicate grant name",
		`grants: [{name: prod, max: 1h, take: '"prod" in grants'}]`:     "grants[0].take: only service and account rules",
		`grants: [{name: prod, max: 1h, give: 'size(.grants) > 0'}]`:    "grants[0].give: only service and account rules",
		"grants:\n  - name: prod\n    give: \"dba\" in identity.groups": "quote the whole expression: give: '",

		prod + `admins: [{roles: [view], allow: '"prod" in grants'}]`:                                   "admins[0].allow: only service and account rules",
		prod + `admins: [{roles: [view], allow: 'identity.groups.exists(grants, grants == "grants")'}]`: "",
	} {
		path := filepath.Join(t.TempDir(), "curfew.yaml")
		if err := os.WriteFile(path, []byte(service+text), 0o600); err != nil {
			t.Fatal(err)
		}

		var got string
		hooks := configHooks(t.Context(), false)
		hooks.Warn = func(p *config.Problem) { got += p.Error() }
		if _, err := config.Load(path, hooks); err != nil {
			got += err.Error()
		}
		if !strings.Contains(got, want) || (want == "" && strings.Contains(got, "grant")) {
			t.Errorf("%s\ngot %q, want %q", text, got, want)
		}
	}
}
