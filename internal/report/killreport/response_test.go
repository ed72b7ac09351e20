// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestAnyOtherFailureWinsOverAMiss(t *testing.T) {
	lock := &api.Lock{Subject: "alice"}
	silent := []api.KilledNode{{Name: "c", State: api.KillSilent}}

	for _, c := range []struct {
		name        string
		result      api.KillResult
		wantCode    string
		wantMessage string // its beginning
		wantMissed  bool
	}{
		{"a kill", api.KillResult{}, api.CodeNotFound, "no live session matches", true},
		{"a lock", api.KillResult{Lock: lock}, api.CodeNotFound, "the lock was created", false},
		{"a silent node", api.KillResult{Nodes: silent}, api.CodeNotOver, "access may not", false},
		{"a removed node", api.KillResult{RemovedMayServe: []string{"d"}}, api.CodeNotOver, "access may not", false},
		{"a lock and a silent node", api.KillResult{Lock: lock, Nodes: silent}, api.CodeNotOver, "access may not", false},
		{"a full quota", api.KillResult{NotLocked: "it's full"}, api.CodeTooMany, "access may not", false},
	} {
		c.result.Unmatched = true
		k := Kill{Request: alice, Result: c.result}

		got := k.Response().Error
		if got.Code != c.wantCode || !strings.HasPrefix(got.Message, c.wantMessage) || got.Verdict.Over {
			t.Errorf("%s: got %+v, want %s and %q", c.name, *got, c.wantCode, c.wantMessage)
		}
		if (got.Kill != nil) != (c.wantCode == api.CodeNotOver) {
			t.Errorf("%s: the code is %s, and Kill is %+v", c.name, got.Code, got.Kill)
		}
		if k.Missed() != c.wantMissed {
			t.Errorf("%s: Missed() = %t, want %t", c.name, k.Missed(), c.wantMissed)
		}
	}
}
