// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestAStatementDoesNotMakeADirectoryRetryForEver(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		age      time.Duration
		sessions []session.ID
		nodes    []api.KilledNode
		repeat   bool
	}{
		"within the hour":        {age: 59 * time.Minute, repeat: true},
		"after the hour":         {age: 61 * time.Minute},
		"the first request":      {age: 61 * time.Minute, sessions: []session.ID{session.NewID()}, repeat: true},
		"beside another problem": {age: 61 * time.Minute, nodes: []api.KilledNode{{State: api.KillSilent}}, repeat: true},
	} {
		res := api.KillResult{Verified: true, StatementsMayRun: 1, Sessions: c.sessions, Nodes: c.nodes,
			Running: []api.RunningStatement{{Count: 1, Since: now.Add(-c.age)}}}
		res.Verdict = new(api.Judge(api.KillRequest{}, res))

		if err := mustRepeat(kill.Result{KillResult: res}, now); (err != nil) != c.repeat {
			t.Errorf("%s: %v", name, err)
		}
	}
}
