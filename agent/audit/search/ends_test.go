// SPDX-License-Identifier: Apache-2.0

package search

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestEndsOfTheSessionsThatUsedAService(t *testing.T) {
	c := newCluster(t, 2, 1<<20)
	use := func(action string, id byte, service string) api.AuditRecord {
		return api.AuditRecord{Time: monday, Action: action, Session: session.ID{id}, Service: service}
	}
	c.nodes[0].write(use(api.AuditConnection, 1, "db"), use(api.AuditConnection, 2, "db2"), use(api.AuditRefusal, 3, "db"))
	c.nodes[1].write(use(api.AuditClose, 4, "db"), use(api.AuditConnection, 6, "db"))

	// Every node records every end, a week later and in another file.
	later := monday.AddDate(0, 0, 7)
	for _, n := range c.nodes {
		n.nextFile()
		for i, name := range []string{"used", "other", "refused", "extended"} {
			n.write(api.AuditRecord{Time: later.Add(time.Duration(i) * time.Second), Action: api.AuditEnd,
				Session: session.ID{byte(i + 1)}, Message: name})
		}
		n.write(api.AuditRecord{Time: later.Add(time.Minute), Action: api.AuditEnd, Message: "shared",
			Sessions: &[]api.AuditedSession{{ID: session.ID{5}}, {ID: session.ID{6}}}})
	}

	q := period(later, time.Time{}, 2)
	q.Action = api.AuditEnd
	q.Service = "db"
	records, _ := c.nodes[0].allRecords(q, func() {})

	var got string
	for _, r := range records {
		got += r.Message + " at " + r.Node + "; "
	}
	if want := "used at gw1; extended at gw2; shared at gw2; "; got != want {
		t.Errorf("%s, want %s", got, want)
	}

	q.Action = api.AuditSignIn
	if _, notices := c.nodes[0].allRecords(q, func() {}); len(notices) != 1 || notices[0].Kind != api.NoticeNoService {
		t.Errorf("sign-ins with a service: %+v", notices)
	}
}

func TestAnAccessNamesTheSessionInWhichItEnded(t *testing.T) {
	n := newCluster(t, 1, 1<<20).nodes[0]
	first := session.NewID()
	second := session.NewID()
	n.write(
		api.AuditRecord{Time: monday, Action: api.AuditConnection, Session: first, Service: "db"},
		api.AuditRecord{Time: monday.Add(time.Minute), Action: api.AuditEnd, Session: first,
			Reason: string(session.ReasonSuperseded), By: second.String()},
		api.AuditRecord{Time: monday.Add(time.Hour), Action: api.AuditClose, Session: second, Service: "db", Reason: "killed"})

	all := n.allAccesses(period(monday, time.Time{}, 10))
	if len(all) != 1 || all[0].Session != first || all[0].LastSession != second {
		t.Errorf("%+v", all)
	}
}
