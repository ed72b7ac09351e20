// SPDX-License-Identifier: Apache-2.0

//go:build linux

package dashboard

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
)

// answer makes the page get a canned answer to each request whose URL matches a regular expression.
func (o *office) answer(t *testing.T, pattern string, body any) {
	t.Helper()
	encoded := kit.Must(json.Marshal(body))(t)

	o.Eval(t, fmt.Sprintf(`(next => window.fetch = async (url, options) =>
		RegExp(%q).test(url) ? Response.json(%s) : next(url, options))(fetch)`, pattern, encoded))
}

// testRareAnswers shows what a young, healthy cluster does not have.
func (o *office) testRareAnswers(t *testing.T) {
	o.testTimeline(t)
	o.testCSVHasAllPages(t)
	o.testTimesNameTheirZone(t)

	kernel := api.Health{Enforcement: api.EnforcesInKernel}
	o.answer(t, "cluster$", api.ClusterInfo{Nodes: []api.NodeInfo{
		{Name: "good", State: api.NodeAlive, Ready: true, Health: kernel},
		{Name: "starting", State: api.NodeAlive, Health: kernel},
		{Name: "old", State: api.NodeAlive, Ready: true},
		{Name: "open", State: api.NodeAlive, Ready: true, Enforcement: api.EnforcesWithoutGate},
	}})
	o.open(t, "nodes")
	o.Shows(t, "#figure-health.warn", "1 of 4 nodes")
	o.Shows(t, "#detail-health", "not ready: 1, enforcement unknown: 1, gate open: 1")

	o.answer(t, "cluster/sessions", api.ClusterSessions{Sessions: []api.ClusterSession{{}}, Total: 1,
		Silent: []string{"gw-2"}, Partial: []string{"gw-3"}})
	o.answer(t, "cluster/connections", api.ClusterConnections{Outdated: []string{"gw-4"}})
	o.open(t, "sessions")
	o.Shows(t, "#sessions-missing", "No response from gw-2", "Too many connections to count on gw-3")
	o.Shows(t, "#sessions", "no known connection")
	o.Shows(t, "#detail-connections", "gw-4")

	o.answer(t, "explain", api.Explanation{Silent: []string{"gw-2"}, Stopped: []string{"gw-3"},
		Nodes: []api.NodeExplanation{{Node: "gw-1", WayAround: api.WayAround{Text: "its server is hidden"},
			Access: []api.SessionAccess{
				{User: "alice", Subject: "a1"},
				{User: "alice", Subject: "a2",
					Accounts: []api.AccountAccess{{Name: "night", Limit: &api.AccessLimit{At: time.Now()}}}},
			}}}})
	o.open(t, "explain")
	o.submit(t, "explain-subject", "")
	o.Shows(t, "#explain-notices", "No response from gw-2", "not serving anyone: gw-3")
	o.Shows(t, "#explanation", "(a2)", "night (until ", "its server is hidden")
}

// testTimeline shows a whole day of accesses, in two pages.
func (o *office) testTimeline(t *testing.T) {
	year, month, day := time.Now().AddDate(0, 0, -2).Date()
	at := func(hour, minute int) time.Time { return time.Date(year, month, day, hour, minute, 0, 0, time.Local) }
	access := func(user, account string, from, to time.Time, ended string) api.AuditedAccess {
		return api.AuditedAccess{Node: "gw-1", Subject: user, Service: "orders-db", Account: account, From: from, To: to,
			Ended: ended, Connections: 2, Source: netip.AddrFrom4([4]byte{10, 8, 0, user[0]})}
	}

	crashed := access("erin", "reader", at(9, 40), time.Time{}, api.AccessEndUnknown)
	crashed.LastSeen = at(11, 0)
	crashed.EndedBy = at(13, 30)
	crashed.Limit = "crash"

	o.answer(t, "audit/accesses.*cursor=$", api.AccessPage{
		Accesses: []api.AuditedAccess{
			crashed,
			access("mallory", "owner", at(14, 5), at(15, 20), "killed"),
			access("grace", "reader", at(18, 0), time.Time{}, api.AccessOpen),
		},
		More: true, Next: "older", Notices: []api.SearchNotice{
			{Kind: api.NoticeRemoved, Text: "gw-3 was removed from the cluster, and its records are missing"}},
	})
	o.answer(t, "audit/accesses.*cursor=older", api.AccessPage{Accesses: []api.AuditedAccess{
		access("backup", "reader", at(-2, 0), at(3, 10), api.AccessClosed),
		access("alice", "owner", at(6, 0), at(12, 0), "idle-timeout"),
	}})

	o.open(t, "accesses")
	date := at(0, 0).Format(time.DateOnly)
	o.submit(t, "accesses-service", "orders-db", "accesses-from", date, "accesses-until", date)
	o.Shows(t, "#accesses-shown", "the newest 3 accesses")
	o.Shows(t, "#accesses tr:last-child", "erin", "as reader", "end not recorded", "last seen", "ended by", "crash")

	o.Do(t, chromedp.Click(chromedp.CSS("#accesses-older")))
	o.Shows(t, "#accesses tr:last-child", "backup", "started before the period")
	o.Shows(t, "#accesses-notices", "gw-3 was removed")
	o.Holds(t, `document.getElementById("accesses-older").hidden`)

	// Alice's bar covers the second quarter of the day. The tolerance is for days on which the clocks change.
	o.Holds(t, `(bar => [bar.offsetLeft, bar.offsetWidth].every(x => Math.abs(x / bar.parentElement.offsetWidth - 0.25) < 0.05))
		(document.querySelector("#accesses tr:nth-child(4) .timeline span"))`)
	o.look(t, "accesses")
}
