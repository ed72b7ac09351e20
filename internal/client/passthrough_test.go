// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

func TestCommandsForPassthroughKeepTLS(t *testing.T) {
	endsTLS := regexp.MustCompile(`(?i)disable|skip-ssl|ssl-?cert`)
	for _, c := range []struct{ protocol, own, want string }{
		{"postgres", "disable", "{PGSSLMODE prefer}"},
		{"postgres", "verify-ca", "{PGSSLMODE verify-ca}"},
		{"mysql", "", " --ssl"},
	} {
		t.Setenv("PGSSLMODE", c.own)
		a := Access{Name: "db", Protocol: c.protocol, Address: ":1", Passthrough: true,
			Local: "127.0.0.1:2"}

		env, err := a.Env()
		if all := fmt.Sprint(a.ways(), env); err != nil || endsTLS.MatchString(all) || !strings.Contains(all, c.want) {
			t.Errorf("%+v: %s, %v", c, all, err)
		}
	}
}
