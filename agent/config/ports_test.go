// SPDX-License-Identifier: Apache-2.0

package config

import (
	"strings"
	"testing"
)

func TestDatabaseWithoutItsProtocolGetsAWarning(t *testing.T) {
	for _, tc := range []struct{ upstream, protocol, want string }{
		{"db:5432", "tcp", "postgres"},
		{"[::1]:3306", "tcp", "mysql"},
		{"db:6379", "tcp", "redis"},
		{"/run/postgresql/.s.PGSQL.5433", "tcp", "postgres"},
		{"db:5432", "postgres", ""},
		{"db:15432", "tcp", ""},
		{"db:22", "tcp", ""},
	} {
		p := (&Service{Upstream: tc.upstream, Protocol: tc.protocol}).ProtocolWarning()
		if (p == nil) != (tc.want == "") || p != nil && !strings.Contains(p.Hint, "protocol: "+tc.want) {
			t.Errorf("%+v: %v", tc, p)
		}
	}
}
