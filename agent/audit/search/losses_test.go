// SPDX-License-Identifier: Apache-2.0

package search

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

func TestWhichGapsCanHideAnOpening(t *testing.T) {
	hour := func(n int) time.Time { return monday.Add(time.Duration(n) * time.Hour) }
	for name, tc := range map[string]struct {
		first, second string // the messages of the gaps
		secondAt      int
		warns         bool
	}{
		"two gaps":            {"full", "full", 15, true},
		"a crash in between":  {"full", phrase.Crash, 15, false},
		"a crash":             {phrase.Crash, "full", 15, false},
		"months between them": {"full", "full", 2000, false},
	} {
		n := newCluster(t, 1, 1<<20).nodes[0]
		visit := func(at int) {
			n.write(api.AuditRecord{Time: hour(at), Action: api.AuditConnection, Subject: "bob", Service: "db"},
				api.AuditRecord{Time: hour(at), Action: api.AuditClose, Subject: "bob", Service: "db"})
		}
		visit(9)
		n.write(api.AuditRecord{Time: hour(10), Action: api.AuditGap, Message: tc.first})
		visit(tc.secondAt - 1)
		n.write(api.AuditRecord{Time: hour(tc.secondAt), Action: api.AuditGap, Message: tc.second},
			api.AuditRecord{Time: hour(tc.secondAt + 2), Action: api.AuditClose, Subject: "alice", Service: "db"})

		page, err := n.Accesses(t.Context(), period(hour(11), hour(12), 10))
		must(t, err)
		if (len(page.Notices) > 0) != tc.warns {
			t.Errorf("%s: notices: %s", name, describe(page.Notices))
		}
	}
}
