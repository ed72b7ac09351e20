// SPDX-License-Identifier: Apache-2.0

// Package search queries the audit logs of all nodes to find the records for a period, or who had access to what. It
// never modifies a log or writes to disk.
//
// A search runs from the newest results to the oldest, one page at a time. Each node responds from a snapshot that it
// takes for the first page, so later records can't shift the page boundaries.
//
//	ask.go        requests a page from all nodes and merges their responses
//	answer.go     responds for this node
//	page.go       result ordering and the cursor
//	snapshot.go   what a node keeps between pages
//	index.go      a node's index of its files; lines.go reads them
//	outline.go    stands in for the index until it's ready
//	records.go    finds records
//	accesses.go   finds accesses; tracker.go builds them from records
//	blocks.go     locates the records of past accesses; unsettled.go lists the recent ones
//	people.go     the names that users have had
//	filter.go     resolves names to users, and selects records
//	notices.go    explains what results may be missing; losses.go covers lost records, and empty.go empty results
package search

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// refreshInterval is how often Run looks for new files.
const refreshInterval = 5 * time.Minute

// Node has what this node knows besides the files of its trail.
type Node interface {
	// Pending returns the sums of repeated records that are not in the trail yet.
	Pending(*api.AuditQuery) []api.AuditRecord
	// HasUnrecordedGap is trail.Client.HasUnrecordedGap.
	HasUnrecordedGap() bool
	// Connections returns the live connections of this node.
	Connections() []api.ConnectionInfo
	// Services returns the services that the members have now.
	Services() []api.ServiceInfo
	// Resolve is session.Table.Resolve.
	Resolve(session.Match) (list, spared []session.Identity)
}

// Config of a Searcher. All fields are needed.
type Config struct {
	Fanout *fanout.Fanout
	Dir    string // of this node's trail
	Node   Node
}

// Searcher searches the trails. It is safe for concurrent use.
type Searcher struct {
	cfg       Config
	members   *roster.Roster
	self      roster.Member
	indexer   *indexer
	snapshots kept[*snapshot] // of this node

	// answerSize is about how many bytes of results this node sends to another. It leaves room for their positions.
	answerSize int
}

// New returns a Searcher, and registers its handlers.
func New(cfg Config) *Searcher {
	members := cfg.Fanout.Members
	s := &Searcher{cfg: cfg, members: members, self: members.Self(), indexer: newIndexer(cfg.Dir),
		answerSize: fanout.MaxAnswer * 3 / 4}
	askForPage[any]().Handle(cfg.Fanout, s.answerPage)
	return s
}

// Run reads the trail ahead of searches, until ctx is done. Without it, the first search of accesses reads all files.
func (s *Searcher) Run(ctx context.Context) error {
	for {
		s.indexer.refresh(ctx)

		if !wait.For(ctx, refreshInterval) {
			return nil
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

	return api.AuditResult{Records: records, More: status.More, Silent: status.Silent}, err
}

// WasRemoved reports whether a node with a name was removed from the cluster.
func (s *Searcher) WasRemoved(node string) bool {
	isMeant := func(r roster.Removed) bool { return strings.EqualFold(r.Name, node) }
	return slices.ContainsFunc(s.members.RemovedSince(time.Time{}), isMeant)
}
