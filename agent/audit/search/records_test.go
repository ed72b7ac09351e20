// SPDX-License-Identifier: Apache-2.0

package search

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
)

// The model is a list of all records at the moment of the first page. Meanwhile the trails grow, also with times in
// the past, and sums grow or are written.
func TestPagesHaveEachRecordOnce(t *testing.T) {
	for seed := range uint64(25) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			anyTime := func() time.Time { return monday.Add(time.Duration(random.IntN(40)) * time.Minute) }
			made := 0
			record := func(at time.Time) api.AuditRecord {
				made++
				return api.AuditRecord{Time: at, Action: api.AuditRefusal, Subject: []string{"alice", `b"ob`}[random.IntN(2)],
					Reason: fmt.Sprint(made), Message: strings.Repeat("x", random.IntN(300))}
			}

			c := newCluster(t, 3, 4000)
			var model []api.AuditRecord
			sums := map[*testNode][]api.AuditRecord{}
			for _, n := range c.nodes {
				now := monday
				for range 100 {
					now = now.Add(time.Duration(random.IntN(2)) * time.Minute)
					if random.IntN(25) == 0 { // the clock is set
						now = anyTime()
					}
					model = append(model, record(now))
					n.write(model[len(model)-1])
					if random.IntN(15) == 0 {
						n.nextFile()
					}
				}

				for i := range 8 {
					sum := record(anyTime())
					sum.Repeats = api.AuditedRepeats{Since: monday.Add(-time.Duration(i)), Count: 1}
					sums[n] = append(sums[n], sum)
				}
				model = append(model, sums[n]...)
				n.pending = func(*api.AuditQuery) []api.AuditRecord { return slices.Clone(sums[n]) }
			}

			q := period(anyTime().Add(-20*time.Minute), anyTime().Add(20*time.Minute), 1+random.IntN(40))
			q.Subject = []string{"", "", `b"ob`}[random.IntN(3)]
			got, _ := c.nodes[0].allRecords(q, func() {
				n := c.nodes[random.IntN(3)]
				n.write(record(anyTime()))
				if len(sums[n]) > 1 {
					sums[n][1].Time = anyTime()
					n.write(sums[n][0])
					sums[n] = sums[n][1:]
					n.nextFile()
				}
			})

			model = slices.DeleteFunc(model, func(r api.AuditRecord) bool {
				began := cmp.Or(r.Repeats.Since, r.Time)
				return r.Time.Before(q.Since) || !began.Before(q.Until) || (q.Subject != "" && r.Subject != q.Subject)
			})
			if !slices.IsSortedFunc(got, func(a, b api.AuditRecord) int { return a.Time.Compare(b.Time) }) {
				t.Error("the records are not in the order of their times")
			}
			if got, want := sortedReasons(got), sortedReasons(model); !slices.Equal(got, want) {
				t.Errorf("records:\n%v\nwant:\n%v", got, want)
			}
		})
	}
}

func sortedReasons(records []api.AuditRecord) (list []string) {
	for _, r := range records {
		list = append(list, r.Reason)
	}
	return slices.Sorted(slices.Values(list))
}

// writeDays writes a file for each day, with a connection to wiki at noon.
func (n *testNode) writeDays(days int) {
	for day := range days {
		noon := monday.AddDate(0, 0, day).Add(12 * time.Hour)
		n.write(api.AuditRecord{Time: noon, Action: api.AuditConnection, Service: "wiki", Subject: "alice"})
		n.nextFile()
	}
}

func (n *testNode) deleteFile(first int) {
	must(n.tb, os.Remove(fmt.Sprintf("%s/audit-%012d.jsonl", n.dir, first)))
}

func TestSearchSaysWhatItCannotKnow(t *testing.T) {
	tuesday, wednesday := monday.AddDate(0, 0, 1), monday.AddDate(0, 0, 2)
	for name, tc := range map[string]struct {
		change func(*testCluster, *api.AuditSearch)
		want   string // the notices with their kinds; ! marks an incomplete answer
	}{
		"nothing": {func(*testCluster, *api.AuditSearch) {}, ""},
		"stopped": {func(c *testCluster, _ *api.AuditSearch) { c.nodes[1].stop() }, "node-silent!: no response from gw2"},
		"stopped, but not asked": {func(c *testCluster, q *api.AuditSearch) {
			c.nodes[1].stop()
			q.Node = "GW1"
		}, ""},
		"removed": {func(c *testCluster, _ *api.AuditSearch) {
			c.removed = []pki.Removal{{Node: "9", Name: "gw9", At: monday.AddDate(0, 3, 0).Unix()}}
		}, "node-removed: gw9 was removed from the cluster at 2026-06-02"},
		"removed before the period": {func(c *testCluster, _ *api.AuditSearch) {
			c.removed = []pki.Removal{{Node: "9", Name: "gw9", At: monday.Unix()}}
		}, ""},
		"expired": {func(c *testCluster, _ *api.AuditSearch) { c.nodes[1].deleteFile(1) },
			"before-trail: gw2 no longer has its records from before 2026-03-03 12:00"},
		"before the installation": {func(_ *testCluster, q *api.AuditSearch) { *q = period(time.Time{}, monday, 10) },
			"before-trail: the audit log starts at 2026-03-02 12:00"},
		"before the installation of a node": {func(_ *testCluster, q *api.AuditSearch) {
			*q = period(time.Time{}, monday, 10)
			q.Node = "gw2"
		}, "before-trail: the audit log on gw2 starts after this period"},
		"nothing since before the installation": {func(_ *testCluster, q *api.AuditSearch) {
			q.Since = monday
			q.Service = "ssh"
		}, "before-trail: the audit log starts at 2026-03-02 12:00"},
		"restore": {func(c *testCluster, q *api.AuditSearch) {
			c.nodes[1].write(api.AuditRecord{Time: monday.AddDate(0, 0, 9), Action: api.AuditPolicy, By: "restore"})
			*q = period(monday.AddDate(0, 0, 6), monday.AddDate(0, 0, 7), 10)
		}, "restored: gw2 was restored at 2026-03-11 00:00:00 UTC, so its records from 2026-03-06 12:00"},
		"restore of a later backup": {func(c *testCluster, _ *api.AuditSearch) {
			c.nodes[1].write(api.AuditRecord{Time: monday.AddDate(0, 0, 9), Action: api.AuditPolicy, By: "restore"})
		}, ""},
		"gap without a record yet": {func(c *testCluster, q *api.AuditSearch) {
			c.nodes[1].isLosing = true
			q.Until = time.Time{}
		}, "gap: the audit log on gw2"},
		"unknown user":           {func(_ *testCluster, q *api.AuditSearch) { q.Subject = "zoe" }, "unknown-person"},
		"unknown part of a name": {func(_ *testCluster, q *api.AuditSearch) { q.Person = "zo" }, "unknown-person"},
		"user whom only another trail knows": {func(c *testCluster, q *api.AuditSearch) {
			c.nodes[1].write(api.AuditRecord{Time: monday.AddDate(0, 0, 9), Action: api.AuditSignIn, Subject: "zoe"})
			q.Subject = "zoe"
		}, ""},
		"misspelt host": {func(c *testCluster, q *api.AuditSearch) {
			c.nodes[1].write(api.AuditRecord{Time: monday.AddDate(0, 0, 9), Action: api.AuditClose, Service: "ssh.web17"})
			q.Service = "ssh.web71"
		}, "did you mean: ssh.web17"},
		"misspelt host of a changed service": {func(c *testCluster, q *api.AuditSearch) {
			c.nodes[1].write(api.AuditRecord{Time: monday.AddDate(0, 0, 9), Action: api.AuditPolicy, Service: "ssh"})
			q.Service = "ssh.web71"
			q.Until = time.Time{}
		}, "unknown-service"},
		"former host": {func(c *testCluster, q *api.AuditSearch) {
			c.nodes[1].write(api.AuditRecord{Time: monday.AddDate(0, 0, 9), Action: api.AuditClose, Service: "ssh.web17"})
			q.Service = "ssh.web17"
		}, ""},
		"service of another node": {func(_ *testCluster, q *api.AuditSearch) {
			q.Service = "ssh"
			q.Node = "gw1"
		}, `unknown-service: gw1 has no service named "ssh"`},
		"deleted file": {func(c *testCluster, _ *api.AuditSearch) { c.nodes[1].deleteFile(2) },
			"gap: the audit log on gw2 has a gap between 2026-03-02 12:00:00 UTC and 2026-03-04 12:00"},
		"deleted file of another day": {func(c *testCluster, _ *api.AuditSearch) { c.nodes[1].deleteFile(4) }, ""},
		"gap that is recorded after the period": {func(c *testCluster, q *api.AuditSearch) {
			c.nodes[1].write(api.AuditRecord{Time: monday.AddDate(0, 0, 9), Action: api.AuditGap})
			*q = period(monday.AddDate(0, 0, 6), monday.AddDate(0, 0, 7), 10)
		}, "gap: the audit log on gw2"},
		"damaged line": {func(c *testCluster, _ *api.AuditSearch) {
			must(t, os.WriteFile(c.nodes[1].dir+"/audit-000000000002.jsonl", []byte(strings.Repeat("x", 1<<20)+"\n"), 0o600))
		}, "gap: the audit log on gw2"},
		"misspelt service": {func(_ *testCluster, q *api.AuditSearch) { q.Service = "wiik" },
			`unknown-service: no node has a service named "wiik", and the searched audit logs have no connections to it; ` +
				`did you mean: wiki`},
		"unused service": {func(_ *testCluster, q *api.AuditSearch) { q.Service = "ssh" }, ""},
		"former service of another node": {func(c *testCluster, q *api.AuditSearch) {
			c.nodes[1].write(api.AuditRecord{Time: monday.AddDate(0, 0, 9), Action: api.AuditConnection, Service: "crm"})
			q.Service = "crm"
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			c, q := newCluster(t, 2, 1<<20), period(tuesday, wednesday, 10)
			for _, n := range c.nodes {
				n.writeDays(5)
			}
			c.nodes[0].allRecords(q, func() {}) // the index must notice later changes
			tc.change(c, &q)

			records, err := c.nodes[0].Records(t.Context(), q)
			must(t, err)
			accesses, err := c.nodes[0].Accesses(t.Context(), q)
			must(t, err)
			for _, notices := range [][]api.SearchNotice{records.Notices, accesses.Notices} {
				if got := describe(notices); !strings.Contains(got, tc.want) || (tc.want == "" && got != "") {
					t.Errorf("notices:\n%swant: %s", got, tc.want)
				}
			}
		})
	}
}

func TestEmptySearchNamesTheOldestTrail(t *testing.T) {
	c := newCluster(t, 2, 1<<20)
	c.nodes[0].write(api.AuditRecord{Time: monday.AddDate(0, 0, 9), Action: api.AuditSignIn})
	c.nodes[1].writeDays(5)

	for _, n := range c.nodes {
		found, err := n.Records(t.Context(), period(time.Time{}, monday, 10))
		must(t, err)
		if got := found.Notices; len(got) != 1 || got[0].Kind != api.NoticeBeforeTrail || got[0].Node != "gw2" {
			t.Errorf("notices: %+v", got)
		}
	}
}

func describe(notices []api.SearchNotice) (text string) {
	for _, n := range notices {
		if n.Incomplete {
			n.Kind += "!"
		}
		text += fmt.Sprintf("%s: %s; %s\n", n.Kind, n.Text, n.Hint)
	}
	return text
}

func TestNodeThatHasForgottenASearchSaysSo(t *testing.T) {
	c := newCluster(t, 2, 1<<20)
	c.nodes[1].writeDays(5)

	records, notices := c.nodes[0].allRecords(period(monday, time.Time{}, 3), c.nodes[1].snapshots.clear)
	if got := describe(notices); len(records) != 5 || !strings.Contains(got, "interrupted!: gw2") {
		t.Errorf("%d records, and the notices:\n%s", len(records), got)
	}
}

func TestSearchOfAnotherNodeDoesNotReadThisTrail(t *testing.T) {
	c := newCluster(t, 2, 1<<20)
	c.nodes[1].writeDays(5)
	must(t, os.RemoveAll(c.nodes[0].dir))

	found, err := c.nodes[0].Newest(t.Context(), api.AuditQuery{Node: "gw2", Limit: 3})
	if err != nil || len(found.Records) != 3 || !found.More {
		t.Errorf("%+v, %v", found, err)
	}
}

func TestWrongCursorIsRefused(t *testing.T) {
	n := newCluster(t, 1, 1<<20).nodes[0]
	for _, text := range []string{"%", "e30", cursor{Before: position{Time: monday}}.String()} {
		if _, err := n.Records(t.Context(), api.AuditSearch{Cursor: text}); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestSumBelongsToEachPeriodThatItOverlaps(t *testing.T) {
	midnight := monday.AddDate(0, 0, 1)
	sum := api.AuditRecord{Time: midnight.Add(5 * time.Minute), Action: api.AuditRefusal,
		Repeats: api.AuditedRepeats{Since: midnight.Add(-50 * time.Minute), Count: 497}}

	c := newCluster(t, 3, 1<<20)
	c.nodes[0].write(sum)
	c.nodes[1].pending = func(*api.AuditQuery) []api.AuditRecord { return []api.AuditRecord{sum} }
	c.nodes[2].write(sum)

	for until, want := range map[time.Time]int{sum.Repeats.Since: 0, midnight: 3, midnight.Add(time.Hour): 3} {
		if got, _ := c.nodes[0].allRecords(period(monday, until, 2), func() {}); len(got) != want {
			t.Errorf("until %v: %d sums, want %d", until, len(got), want)
		}
	}
}

func TestSmallSearchesDoNotInterruptALongOne(t *testing.T) {
	c := newCluster(t, 2, 1<<20)
	for _, n := range c.nodes {
		n.writeDays(5)
	}

	limit := 100 // one page has all
	records, notices := c.nodes[0].allRecords(period(monday, time.Time{}, 3), func() {
		for range 2 * maxKept {
			_, err := c.nodes[1].Records(t.Context(), period(monday, time.Time{}, limit))
			must(t, err)
		}
		limit = 1 // nobody asks for the second page
	})
	if len(records) != 10 || len(notices) > 0 {
		t.Errorf("%d records, and the notices:\n%s", len(records), describe(notices))
	}
}

func TestAMemberDoesNotAnswerForItsNamesake(t *testing.T) {
	for _, id := range []roster.ID{"00", "9"} { // before and after the ID of gw2
		c := newCluster(t, 2, 1<<20)
		c.nodes[1].writeDays(1)
		c.Add(id, "gw2")
		c.SetState(id, roster.Stopped)

		page, err := c.nodes[0].Records(t.Context(), period(monday, time.Time{}, 100))
		must(t, err)
		namesIt := func(n api.SearchNotice) bool {
			return strings.Contains(n.Text, "no response from gw2 ("+string(id)+")")
		}
		if len(page.Records) == 0 || !slices.Equal(page.Silent, []string{"gw2"}) || !slices.ContainsFunc(page.Notices, namesIt) {
			t.Errorf("%d records, and %+v", len(page.Records), page.SearchStatus)
		}
	}
}
