// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestKnownAs(t *testing.T) {
	for _, tc := range []struct{ top, keys, want, warning string }{
		{keys: `known_as: ["db.internal:1", "db.internal:2", "10.0.0.5:1"]`},
		{keys: `known_as: []`},
		{keys: `known_as: ["db:1"], local: true`},
		{keys: `known_as: ["db:1"], connectors: {host: db1}`, top: inCluster},
		{keys: `known_as: ["db:1"], upstream_tls: {}`, warning: "can't verify the server's certificate"},
		{keys: `known_as: ["db:1", "DB:1"]`, want: "services[1].known_as[1]: the b service is already known as db:1"},
		{keys: `known_as: ["first:1"]`, want: "services[1].known_as[0]: the a service is already known as first:1"},
		{keys: `known_as: ["localhost:1"]`, want: "the user's own computer"},
		{keys: `known_as: ["a\nb:1"]`, want: `can't use "a\nb:1"`},
		{keys: `known_as: ["[fd00::1]:1"]`, want: "IPv6 addresses cannot be redirected; use the name"},
		{keys: `known_as: ["db:1"], protocol: http, host: w.example`, want: "a web application"},
		{keys: "known_as: [" + strings.Repeat(`"db:1", `, 17) + "]", want: "the maximum is 16"},
	} {
		var warnings string
		hooks := Hooks{Rules: fakeRules{}, SkipFiles: true, Warn: func(p *Problem) {
			if strings.HasSuffix(p.Key, "known_as") {
				warnings += p.Error()
			}
		}}

		text := tc.top + `services: [{name: a, allow: true, upstream: "a:1", known_as: ["first:1"]},` +
			`{name: b, allow: true, upstream: "b:1", ` + tc.keys + "}]"
		_, err := parse("f.yaml", "/", []byte(text), hooks)
		if (err == nil) != (tc.want == "") || !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("%s: got %v, want %q", tc.keys, err, tc.want)
		}
		if (warnings == "") != (tc.warning == "") || !strings.Contains(warnings, tc.warning) {
			t.Errorf("%s: the warnings are %q", tc.keys, warnings)
		}
	}
}
