// SPDX-License-Identifier: Apache-2.0

package search

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func setBlockSize(t *testing.T, n int) {
	before := blockSize
	blockSize = n
	t.Cleanup(func() { blockSize = before })
}

// newBusyNode returns a node at which each user has four accesses a day. Those of the last day aren't settled.
func newBusyNode(t *testing.T, users, days int) *testNode {
	n := newCluster(t, 1, 1<<20).nodes[0]
	for day := range days {
		n.nextFile()

		var records []api.AuditRecord
		for user := range users {
			r := api.AuditRecord{Subject: fmt.Sprint("u", user), Email: fmt.Sprintf("user%d@example.com", user),
				Session: session.NewID(), Service: fmt.Sprint("s", user%50)}
			for step := range 8 {
				r.Time = monday.AddDate(0, 0, day).Add(time.Duration(step)*time.Hour + time.Duration(user)*time.Second)
				r.Action = []string{api.AuditConnection, api.AuditClose}[step%2]
				records = append(records, r)
			}
		}
		sortByTime(records)
		n.write(records...)
	}

	n.indexer.refresh(t.Context())
	return n
}

// workOf counts the allocations of a search. Unlike its time, they don't depend on the machine.
func workOf(t *testing.T, n *testNode, q api.AuditSearch, wantResults int) float64 {
	return testing.AllocsPerRun(1, func() {
		if got := len(n.allAccesses(q)); got != wantResults {
			t.Fatalf("%d accesses, want %d", got, wantResults)
		}
	})
}

func TestWorkOfASearchFollowsItsResults(t *testing.T) {
	const accesses = 12_000
	few, many := newBusyNode(t, 50, 60), newBusyNode(t, 1500, 2)

	all := period(monday, time.Time{}, 500)
	export := workOf(t, few, all, accesses)
	if ratio := workOf(t, many, all, accesses) / export; ratio > 1.5 {
		t.Errorf("with 30 times the users, the same export takes %.1f times the work", ratio)
	}

	byUser, byService := all, all
	byUser.Subject = " User7@example.com"
	byService.Service = "s7"
	for _, q := range []api.AuditSearch{byUser, byService} {
		if share := workOf(t, few, q, accesses/50) / export; share > 0.1 {
			t.Errorf("a fiftieth of the accesses takes %.2f of the work: %+v", share, q)
		}
	}
}

func TestAccessKeepsItsUserInABlockOfItsOwn(t *testing.T) {
	setBlockSize(t, 1)
	n := newCluster(t, 1, 1<<20).nodes[0]
	id := session.NewID()
	write := func(action, subject, name string) {
		n.write(api.AuditRecord{Time: monday.Add(time.Duration(n.lines) * time.Hour), Action: action, Subject: subject,
			UserName: name, Session: id, Service: "db"})
	}

	// The first and the last access have only a close, which lacks the user.
	write(api.AuditClose, "", "")
	for range 2 {
		write(api.AuditConnection, "u1", "alice")
		write(api.AuditConnection, "u1", "alice")
		write(api.AuditClose, "", "")
		write(api.AuditClose, "u1", "")
	}
	write(api.AuditClose, "", "")
	n.write(api.AuditRecord{Time: monday.AddDate(0, 0, 2), Action: api.AuditSignIn, Subject: "u2"})

	q := period(monday, time.Time{}, 1)
	q.Subject = "alice"
	got := n.allAccesses(q)
	if len(got) != 4 || slices.ContainsFunc(got, func(a api.AuditedAccess) bool { return a.UserName != "alice" }) {
		t.Errorf("got %+v, want four accesses of alice", got)
	}
}

func TestNameBeyondTheLimitFindsItsAccesses(t *testing.T) {
	n := newCluster(t, 1, 1<<20).nodes[0]
	for day := range maxNamesPerPerson + 3 {
		r := api.AuditRecord{Time: monday.AddDate(0, 0, day), Subject: "u1", UserName: fmt.Sprint("name", day),
			Session: session.NewID(), Service: "db"}
		for _, r.Action = range []string{api.AuditConnection, api.AuditClose} {
			n.write(r)
		}
	}

	q := period(monday, time.Time{}, 100)
	q.Subject = fmt.Sprint("name", maxNamesPerPerson)
	if got := n.allAccesses(q); len(got) != 1 || got[0].UserName != q.Subject {
		t.Errorf("got %+v", got)
	}
}
