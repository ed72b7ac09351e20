// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit"
)

func TestOldNodeTakesOddGroups(t *testing.T) {
	kit.Long(t)
	each(t, sinceSecond, func(t *testing.T, r release) {
		c := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Programs: []string{harness.Binary(t), r.program(t)}})
		odd := []string{"Sales\u00a0EMEA", "営業\u3000一課", "a\tb", strings.Repeat("x", 2048)}
		var args []string
		for _, g := range odd {
			args = append(args, "--group", g)
		}
		s, files := c.Nodes[0].CreateSession(t, subject, time.Hour, args...)
		must(connectAt(t, c.Nodes[1], files))(t)
		if got := must(c.Nodes[1].Control.Session(t.Context(), s.ID.String()))(t); !slices.Equal(got.Identity.Groups,
			odd) {
			t.Errorf("the old node has %q", got.Identity.Groups)
		}
	})
}
