// SPDX-License-Identifier: Apache-2.0

package search

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestANameMeansWhatItMeansInAnOrder(t *testing.T) {
	const issuer = "https://sso.test"

	c := newCluster(t, 2, 1<<20)
	c.signedIn = []session.Identity{{Issuer: issuer, Subject: "1", UserName: "jones"}} // no record has this name
	for i, user := range []string{"1 smith", "1 miller", "2 boss", "2 retired", "3 boss", "2 boss", "4 3"} {
		subject, name, _ := strings.Cut(user, " ")
		c.nodes[1].write(api.AuditRecord{Time: monday.AddDate(0, 0, i), Action: api.AuditClose, Issuer: issuer,
			Subject: subject, UserName: name, Session: session.ID{byte(i)}, Service: "db"})
		c.nodes[1].nextFile()
	}

	for query, want := range map[api.AuditQuery]struct{ subjects, notice string }{
		{Subject: "Smith"}:   {"11", ""},
		{Subject: "miller"}:  {"11", ""},
		{Subject: "jones"}:   {"11", ""},
		{Person: "mill"}:     {"11", ""},
		{Subject: "retired"}: {"222", ""},
		{Subject: "boss"}:    {"3", "--subject 2"},
		{Subject: "3"}:       {"3", "--subject 4"},
		{Subject: "mill"}:    {"", "unknown-person"},
	} {
		q := api.AuditSearch{AuditQuery: query}
		q.Limit = 2

		var inRecords, inAccesses string
		records, notices := c.nodes[0].allRecords(q, func() {})
		for _, r := range records {
			inRecords += r.Subject
		}
		for _, a := range c.nodes[0].allAccesses(q) {
			inAccesses += a.Subject
		}

		said := describe(notices)
		saysRight := strings.Contains(said, want.notice) && (said == "") == (want.notice == "")
		if inRecords != want.subjects || inAccesses != want.subjects || !saysRight {
			t.Errorf("%+v: records of %q, accesses of %q, notices %q; want %+v", query, inRecords, inAccesses, said, want)
		}
	}
}
