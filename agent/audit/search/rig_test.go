// SPDX-License-Identifier: Apache-2.0

package search

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
)

// monday is when the trails of the tests begin.
var monday = time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)

// testNode is a member with a trail.
type testNode struct {
	*Searcher
	tb        testing.TB
	name, dir string
	lines     int
	file      *os.File
	pending   func(*api.AuditQuery) []api.AuditRecord
	live      []api.ConnectionInfo
	isLosing  bool
	id        roster.ID
	cluster   *testCluster
}

// testCluster connects nodes without a network.
type testCluster struct {
	fanouttest.Cluster
	nodes    []*testNode
	removed  []pki.Removal
	signedIn []session.Identity
}

func (c *testCluster) resolve(who session.Match) []session.Identity {
	isOther := func(user session.Identity) bool { return !user.HasName(who.Name) && user.Subject != who.Subject }
	return slices.DeleteFunc(slices.Clone(c.signedIn), isOther)
}

func newCluster(tb testing.TB, nodes, maxAnswer int) *testCluster {
	c := &testCluster{}
	c.Removals = removals{c}
	for i := range nodes {
		n := &testNode{tb: tb, name: fmt.Sprint("gw", i+1), dir: tb.TempDir(), id: roster.ID(fmt.Sprint(i)), cluster: c}
		n.pending = func(*api.AuditQuery) []api.AuditRecord { return nil }
		n.nextFile()
		tb.Cleanup(func() { _ = n.file.Close() })

		n.Searcher = New(Config{Fanout: c.Add(n.id, n.name), Dir: n.dir, Node: nodeState{n}})
		n.answerSize = maxAnswer * 3 / 4
		n.indexer.refresh(tb.Context())
		c.nodes = append(c.nodes, n)
	}
	return c
}

// removals implements roster.Removals.
type removals struct{ c *testCluster }

func (removals) Removal(string) (pki.Removal, bool)          { return pki.Removal{}, false }
func (removals) Cluster() string                             { return "" }
func (r removals) RemovedSince(time.Time, int) []pki.Removal { return r.c.removed }

func (n *testNode) stop() { n.cluster.SetState(n.id, roster.Stopped) }

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func (n *testNode) nextFile() {
	if n.file != nil {
		must(n.tb, n.file.Close())
	}

	var err error
	n.file, err = os.Create(filepath.Join(n.dir, fmt.Sprintf("audit-%012d.jsonl", n.lines+1)))
	must(n.tb, err)
}

// write appends records. A search does not look at the hashes.
func (n *testNode) write(records ...api.AuditRecord) {
	var lines []byte
	for _, r := range records {
		r.Node = n.name
		text, err := json.Marshal(r)
		must(n.tb, err)

		n.lines++
		lines = fmt.Appendf(lines, `{"n":%d,"prev":"%064d","record":%s}`+"\n", n.lines, 0, text)
	}

	_, err := n.file.Write(lines)
	must(n.tb, err)
}

// allRecords pages through a search. It calls between after each page.
func (n *testNode) allRecords(q api.AuditSearch, between func()) (all []api.AuditRecord, notices []api.SearchNotice) {
	for {
		page, err := n.Records(n.tb.Context(), q)
		must(n.tb, err)
		if len(page.Records) > q.Limit || page.More != (page.Next != "") {
			n.tb.Fatalf("a page has %d records for a limit of %d: %+v", len(page.Records), q.Limit, page.SearchStatus)
		}

		all = append(page.Records, all...)
		notices = append(notices, page.Notices...)
		if !page.More {
			return all, notices
		}
		q.Cursor = page.Next
		between()
	}
}

func (n *testNode) allAccesses(q api.AuditSearch) (all []api.AuditedAccess) {
	for {
		page, err := n.Accesses(n.tb.Context(), q)
		must(n.tb, err)

		all = append(page.Accesses, all...)
		if !page.More {
			return all
		}
		q.Cursor = page.Next
	}
}

func period(since, until time.Time, limit int) api.AuditSearch {
	return api.AuditSearch{Since: since, Limit: limit, Until: until}
}

// nodeState implements Node.
type nodeState struct{ n *testNode }

func (s nodeState) Pending(q *api.AuditQuery) []api.AuditRecord { return s.n.pending(q) }
func (s nodeState) Connections() []api.ConnectionInfo           { return slices.Clone(s.n.live) }
func (s nodeState) Resolve(who session.Match) (_, _ []session.Identity) {
	return s.n.cluster.resolve(who), nil
}
func (s nodeState) HasUnrecordedGap() bool { return s.n.isLosing }

func (nodeState) Services() []api.ServiceInfo {
	return []api.ServiceInfo{{Name: "db"}, {Name: "ssh.gw2", Nodes: []string{"gw2"}}}
}
