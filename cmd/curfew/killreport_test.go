// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
)

func TestKillReportsStatements(t *testing.T) {
	other := func(mayRun int, checked bool) []api.KilledNode {
		return []api.KilledNode{{Name: "b", State: api.KillAcknowledged, Verified: true, Destroyed: 1,
			StatementsMayRun: mayRun, StatementsChecked: checked}}
	}
	for _, tc := range []struct {
		res         api.KillResult
		local, left bool
		want        string
	}{
		{res: api.KillResult{StatementsCancelled: 2, StatementsChecked: true}, want: "2 cancelled, 0 may still run\n"},
		{res: api.KillResult{StatementsMayRun: 1, StatementsChecked: true}, left: true, want: "0 cancelled, 1 may still run\n"},
		{res: api.KillResult{Nodes: other(3, true)}, left: true, want: "on b: 0 cancelled, 3 may still run\n"},
		{res: api.KillResult{Nodes: other(0, false)}, want: "statements: not checked on b\n"},
		{want: "statements: not checked on this node\n"},
		{local: true, want: "statements: not checked; the agent tries"},
	} {
		tc.res.Sessions, tc.res.Destroyed, tc.res.Verified = []session.ID{{1}}, 1, true
		var out strings.Builder
		if err := (&app{out: &out}).printKill(t.Context(), api.KillRequest{}, tc.res, tc.local); err != nil || !strings.Contains(out.String(), tc.want) {
			t.Errorf("want %q, got %v:\n%s", tc.want, err, &out)
		}
		var h *hinted
		if err := (&app{err: &out}).killStatus(api.KillRequest{}, tc.res); errors.As(err, &h) != tc.left || tc.left && h.code != exitLeft {
			t.Errorf("%q: verdict %v", tc.want, err)
		}
	}
}
