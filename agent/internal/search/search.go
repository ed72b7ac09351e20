// SPDX-License-Identifier: Apache-2.0

// Package search answers questions about the audit trails of all nodes: which records a period has, and who had access
// to what. It changes no trail, and stores nothing on the disk.
//
// A search goes from the newest results to the oldest, page by page. Each node answers from a snapshot that it makes
// for the first page, so later records cannot move a border between pages.
//
//	ask.go        asks all nodes for a page, and merges their answers
//	older.go      asks nodes of earlier releases
//	answer.go     answers for this node
//	page.go       the order of results, and the cursor
//	snapshot.go   what a node keeps between pages
//	index.go      what a node knows about its files; lines.go reads them
//	outline.go    stands in for the index until that is ready
//	records.go    finds records
//	accesses.go   finds accesses; tracker.go makes them from records
//	notices.go    says what a search cannot know
package search

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Topic is the name under which nodes call Answer of each other.
const Topic = "audit-search"

// refreshInterval is how often Run looks for new files.
const refreshInterval = 5 * time.Minute

// Asker sends a question to the other members that which selects, and calls use for one answer after the other. It
// returns the names of the members without a usable answer, and of those that do not know the question.
type Asker func(ctx context.Context, question []byte, which func(node string) bool,
	use func(node string, answer []byte) error) (silent, outdated []string)

// Config of a Searcher. All fields are needed.
type Config struct {
	Node string // the name of this node
	Dir  string // of its trail
	// Pending returns the sums of repeated records that are not in the trail yet.
	Pending func(*api.AuditQuery) []api.AuditRecord
	// Connections returns the live connections of this node.
	Connections func() []api.ConnectionInfo
	// Services returns the services that the members have now.
	Services func() []api.ServiceInfo

	// Roster returns the other members, and the removed nodes.
	Roster func() []api.NodeInfo
	// Ask reaches Answer at other nodes. AskNewest reaches AnswerNewest, which all releases have.
	Ask, AskNewest Asker
	// MaxAnswer is the maximum length of an answer to another node, in bytes.
	MaxAnswer int
}

// Searcher searches the trails. It is safe for concurrent use.
type Searcher struct {
	cfg       Config
	indexer   *indexer
	snapshots kept[*snapshot]            // of this node
	older     kept[map[string]olderNode] // by name, for the searches that this node leads
}

// New returns a Searcher.
func New(cfg Config) *Searcher { return &Searcher{cfg: cfg, indexer: newIndexer(cfg.Dir)} }

// Run reads the trail ahead of searches, until ctx is done. Without it, the first search of accesses reads all files.
func (s *Searcher) Run(ctx context.Context) error {
	for {
		s.indexer.refresh(ctx)

		select {
		case <-ctx.Done():
			return nil
		case <-time.After(refreshInterval):
		}
	}
}

// Records returns a page of the records that a search selects.
func (s *Searcher) Records(ctx context.Context, q api.AuditSearch) (api.AuditPage, error) {
	records, status, err := askAll(ctx, s, q, recordFinder, withCursor)
	return api.AuditPage{Records: records, SearchStatus: status}, err
}

// Accesses returns a page of the accesses that overlap the period of a search.
func (s *Searcher) Accesses(ctx context.Context, q api.AuditSearch) (api.AccessPage, error) {
	accesses, status, err := askAll(ctx, s, q, accessFinder, withCursor)
	return api.AccessPage{Accesses: accesses, SearchStatus: status}, err
}

// Newest returns the first page of records, for callers that know no further pages.
func (s *Searcher) Newest(ctx context.Context, q api.AuditQuery) (api.AuditResult, error) {
	records, status, err := askAll(ctx, s, api.AuditSearch{AuditQuery: q}, recordFinder, onePage)

	for _, n := range status.Notices {
		if isUnreadable(n) { // only this field can say that records of a node are missing
			status.Silent = append(status.Silent, n.Node)
		}
	}

	isCut := func(n api.SearchNotice) bool { return n.Kind == api.NoticeOutdated && n.Incomplete }
	more := status.More || slices.ContainsFunc(status.Notices, isCut)
	return api.AuditResult{Records: records, More: more, Silent: status.Silent}, err
}

// WasRemoved reports whether a node with a name was removed from the cluster.
func (s *Searcher) WasRemoved(node string) bool {
	return slices.ContainsFunc(s.cfg.Roster(), func(n api.NodeInfo) bool {
		return n.State == api.NodeRemoved && strings.EqualFold(n.Name, node)
	})
}
