// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// An administrator's laptop keeps its commands after the agents are upgraded.
func TestOldCommandsReadAVerdictThatIsNotOver(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		s := startSite(t, harness.Config{})
		s.CreateSession(t, "alice", time.Hour)
		old := s.Operator()
		old.Program = r.program(t)

		for command, want := range map[string]struct {
			code int
			text string
		}{
			"kill --subject alcie":               {1, "did you mean: alice"},
			"lock --group nobody --reason typo":  {3, "locked group nobody"},
			"lock --subject alcie --reason typo": {3, "locked alcie"},
		} {
			got := old.Curfew(t, strings.Fields(command)...)
			if got.Code != want.code || !strings.Contains(got.Stdout+got.Stderr, want.text) {
				t.Errorf("%s: %+v", command, got)
			}
		}
	})
}
