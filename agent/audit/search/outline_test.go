// SPDX-License-Identifier: Apache-2.0

package search

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func (n *testNode) fileOfDay(day int) string {
	return fmt.Sprintf("%s/audit-%012d.jsonl", n.dir, day+1)
}

// restartWithDays gives the node a trail whose files have their real times, and no index.
func (n *testNode) restartWithDays(days int) {
	n.writeDays(days)
	for day := range days {
		must(n.tb, os.Chtimes(n.fileOfDay(day), time.Time{}, monday.AddDate(0, 0, day).Add(12*time.Hour)))
	}
	n.indexer = newIndexer(n.dir)
}

// spoil puts a directory in the place of a file, because root can read all files.
func (n *testNode) spoil(day int) {
	must(n.tb, os.Remove(n.fileOfDay(day)))
	must(n.tb, os.MkdirAll(n.fileOfDay(day)+"/x", 0o700))
	must(n.tb, os.Chtimes(n.fileOfDay(day), time.Time{}, monday.AddDate(0, 0, day).Add(12*time.Hour)))
}

func wholeDay(day int) api.AuditSearch {
	return period(monday.AddDate(0, 0, day), monday.AddDate(0, 0, day+1), 10)
}

func TestOnlyAccessesWaitForTheIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1<<20)
		c.nodes[1].restartWithDays(9)
		c.nodes[1].indexer.turn <- struct{}{} // Run is reading

		began := time.Now()
		records, notices := c.nodes[0].allRecords(wholeDay(3), func() {})
		newest, err := c.nodes[1].Newest(t.Context(), api.AuditQuery{Limit: 2})
		must(t, err)
		if len(records) != 1 || len(newest.Records) != 2 || time.Since(began) > 0 {
			t.Errorf("after %v: %+v, %+v", time.Since(began), records, newest)
		}
		if got := describe(notices); !strings.Contains(got, "node-indexing: gw2") {
			t.Errorf("notices of records:\n%s", got)
		}

		q := wholeDay(3)
		q.Service = "wiki"
		page, err := c.nodes[0].Accesses(t.Context(), q)
		must(t, err)
		got := describe(page.Notices)
		if !strings.Contains(got, "node-indexing!: gw2") || strings.Contains(got, "unknown") || len(page.Silent) > 0 {
			t.Errorf("silent: %v; notices of accesses:\n%s", page.Silent, got)
		}
	})
}

func TestUnreadableFileAffectsOnlyItsPeriod(t *testing.T) {
	n := newCluster(t, 1, 1<<20).nodes[0]
	n.restartWithDays(9)
	n.spoil(3)

	for _, state := range []string{"without the index", "with the index"} {
		for day, want := range map[int]bool{1: false, 3: true, 6: false} {
			records, notices := n.allRecords(wholeDay(day), func() {})
			if slices.ContainsFunc(notices, isUnreadable) != want || (len(records) == 0) != want {
				t.Errorf("%s, day %d: %d records, and the notices:\n%s", state, day, len(records), describe(notices))
			}
		}
		n.indexer.refresh(t.Context())
	}

	page, err := n.Accesses(t.Context(), wholeDay(3))
	if err != nil || !slices.ContainsFunc(page.Notices, isUnreadable) {
		t.Errorf("accesses: %+v, %v", page, err)
	}
	if found, err := n.Newest(t.Context(), api.AuditQuery{Limit: 99}); err != nil || len(found.Silent) != 1 {
		t.Errorf("a caller without notices gets %+v, %v", found, err)
	}
}

func TestStreamOfADrillIsNoAccess(t *testing.T) {
	n := newCluster(t, 1, 1<<20).nodes[0]
	n.live = []api.ConnectionInfo{{Service: session.DrillService, Opened: monday}, {Service: "db", Opened: monday}}

	if got := n.allAccesses(wholeDay(0)); len(got) != 1 || got[0].Service != "db" {
		t.Errorf("accesses: %+v", got)
	}
}
