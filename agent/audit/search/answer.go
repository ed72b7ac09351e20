// SPDX-License-Identifier: Apache-2.0

package search

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// resultKind says what a question asks for.
type resultKind string

const (
	kindRecords  resultKind = "records"
	kindAccesses resultKind = "accesses"
	kindDone     resultKind = "done" // no results: the search is over, so its snapshot can go
)

// finder finds one kind of results.
type finder[T any] struct {
	kind resultKind
	// find adds the results of one node to a page. It goes on after a file that it cannot read.
	find func(context.Context, *snapshot, *filter, *page[T])
}

// question asks a node for its part of a page. Nodes send it to each other in JSON.
type question struct {
	Kind   resultKind      `json:"kind"`
	Query  api.AuditSearch `json:"query"`
	Search string          `json:"search,omitempty"` // empty: no further page will follow
	Before position        `json:"before,omitzero"`
}

func (q *question) isFirstPage() bool { return q.Before.Time.IsZero() }

// newPage returns an empty page for a question, with at most maxSize bytes.
func newPage[T any](q *question, maxSize int) *page[T] {
	return &page[T]{limit: min(max(q.Query.Limit, 1), api.MaxAuditRecords), maxSize: maxSize, before: q.Before}
}

// answer is a node's part of a page.
type answer[T any] struct {
	Results []result[T]        `json:"results"` // the newest first
	More    bool               `json:"more,omitempty"`
	Notices []api.SearchNotice `json:"notices,omitempty"`
	coverage
}

// askForPage returns the question for results of a type.
func askForPage[T any]() fanout.Question[question, answer[T]] {
	return fanout.Question[question, answer[T]]{Topic: "audit-search", Check: answer[T].check, Shorten: (*answer[T]).shorten}
}

func (a answer[T]) check() error {
	if a.More && len(a.Results) == 0 {
		return errors.New("the response doesn't say where to continue")
	}
	return nil
}

// shorten leaves some old results to the next page.
func (a *answer[T]) shorten() bool {
	if len(a.Results) <= 1 {
		return false
	}

	listing.DropQuarter(&a.Results)
	a.More = true
	return true
}

// answerPage answers the question of another node.
func (s *Searcher) answerPage(ctx context.Context, _ roster.ID, q question) (answer[any], error) {
	switch q.Kind {
	case kindDone:
		s.snapshots.remove(q.Search)
		return answer[any]{}, nil
	case kindRecords:
		return untyped(answerHere(ctx, s, &q, recordFinder, s.answerSize))
	case kindAccesses:
		return untyped(answerHere(ctx, s, &q, accessFinder, s.answerSize))
	}
	return answer[any]{}, fmt.Errorf("this release can't search the audit log for %.32q", q.Kind)
}

// untyped lets one handler return both kinds of results.
func untyped[T any](a answer[T], err error) (answer[any], error) {
	converted := answer[any]{More: a.More, Notices: a.Notices, coverage: a.coverage}
	for _, r := range a.Results {
		converted.Results = append(converted.Results, result[any]{At: r.At, Value: r.Value, Size: r.Size})
	}
	return converted, err
}

// answerHere returns this node's part of a page, with about maxSize bytes at most.
func answerHere[T any](ctx context.Context, s *Searcher, q *question, f finder[T], maxSize int) (answer[T], error) {
	snap, isKept := s.snapshots.get(q.Search)
	if !isKept {
		var err error
		snap, err = s.takeSnapshot(ctx, f.kind)
		if errors.Is(err, errIndexing) {
			return answer[T]{Notices: []api.SearchNotice{indexingNotice(s.self.Name, f.kind)}}, nil
		}
		if err != nil {
			return answer[T]{}, err
		}
	}
	s.snapshots.put(q.Search, snap)

	resolved := s.filterFor(&q.Query, snap.index.people)
	a, err := answerFrom(ctx, snap, resolved, f, newPage[T](q, maxSize))

	a.Notices = append(a.Notices, namesakeNotices(resolved)...)
	if snap.index.isOutline {
		a.Notices = append(a.Notices, indexingNotice(snap.node, kindRecords))
	} else {
		a.Notices = append(a.Notices, snap.lossNotices(resolved)...)
	}
	if !isKept && !q.isFirstPage() {
		a.Notices = append(a.Notices, interruptedNotice(snap.node))
	}
	a.coverage = snap.coverage(resolved)
	return a, err
}

func answerFrom[T any](ctx context.Context, snap *snapshot, q *filter, f finder[T], p *page[T]) (answer[T], error) {
	f.find(ctx, snap, q, p)
	if err := ctx.Err(); err != nil {
		return answer[T]{}, fmt.Errorf("search the audit log: %w", err)
	}

	p.trim()
	a := answer[T]{Results: p.results, More: p.more, Notices: p.doubts.notices(snap.node)}
	if p.unreadable != nil {
		a.Notices = append(a.Notices, unreadableNotice(snap.node, p.unreadable))
	}
	return a, nil
}

// oldestFirst returns the values of results that have the newest first. The list is never nil.
func oldestFirst[T any](results []result[T]) []T {
	values := make([]T, 0, len(results))
	for _, r := range slices.Backward(results) {
		values = append(values, r.Value)
	}
	return values
}
