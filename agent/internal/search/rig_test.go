// SPDX-License-Identifier: Apache-2.0

package search

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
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

	stopped bool
	older   int // it runs an earlier release, and sends at most this many records
}

// testCluster connects nodes without a network.
type testCluster struct {
	nodes   []*testNode
	removed []api.NodeInfo
}

func newCluster(tb testing.TB, nodes, maxAnswer int) *testCluster {
	c := &testCluster{}
	for i := range nodes {
		n := &testNode{tb: tb, name: fmt.Sprint("gw", i+1), dir: tb.TempDir()}
		n.pending = func(*api.AuditQuery) []api.AuditRecord { return nil }
		n.nextFile()
		tb.Cleanup(func() { _ = n.file.Close() })

		n.Searcher = New(Config{Node: n.name, Dir: n.dir, MaxAnswer: maxAnswer,
			Pending:     func(q *api.AuditQuery) []api.AuditRecord { return n.pending(q) },
			Connections: func() []api.ConnectionInfo { return slices.Clone(n.live) },
			Services:    func() []api.ServiceInfo { return []api.ServiceInfo{{Name: "db"}, {Name: "ssh.gw2"}} },
			Roster:      func() []api.NodeInfo { return c.roster(n) },
			Ask:         c.asker(n, false), AskNewest: c.asker(n, true)})
		n.indexer.refresh(tb.Context())
		c.nodes = append(c.nodes, n)
	}
	return c
}

func (c *testCluster) roster(self *testNode) []api.NodeInfo {
	list := slices.Clone(c.removed)
	for _, n := range c.nodes {
		if n != self {
			list = append(list, api.NodeInfo{Name: n.name, State: api.NodeAlive})
		}
	}
	return list
}

// asker leaves out stopped members without a word, as the cluster does.
func (c *testCluster) asker(self *testNode, newest bool) Asker {
	return func(ctx context.Context, question []byte, which func(string) bool,
		use func(string, []byte) error) (silent, outdated []string) {
		for _, n := range c.nodes {
			answer := n.Answer
			switch {
			case n == self || n.stopped || !which(n.name):
				continue
			case newest:
				answer = n.answerAsEarlierRelease
			case n.older > 0:
				outdated = append(outdated, n.name)
				continue
			}

			text, err := answer(ctx, question)
			if err != nil || len(text) > n.cfg.MaxAnswer && !newest || use(n.name, text) != nil {
				n.tb.Errorf("%s: no usable answer in %d bytes: %v", n.name, len(text), err)
			}
		}
		return nil, outdated
	}
}

func (n *testNode) answerAsEarlierRelease(ctx context.Context, question []byte) ([]byte, error) {
	var q api.AuditQuery
	if err := json.Unmarshal(question, &q); err != nil {
		return nil, err
	}

	q.Limit = min(q.Limit, n.older)
	//lint:ignore SA1019 earlier releases search this way
	records, more, err := trail.Search(ctx, n.dir, q)
	if err != nil {
		return nil, err
	}
	records = append(records, n.pending(&q)...)
	sortByTime(records)
	return json.Marshal(api.AuditResult{Records: records, More: more})
}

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
	return api.AuditSearch{AuditQuery: api.AuditQuery{Since: since, Limit: limit}, Until: until}
}
