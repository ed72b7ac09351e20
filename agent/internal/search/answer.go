// SPDX-License-Identifier: Apache-2.0

package search

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/servicename"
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
	find func(context.Context, *snapshot, *api.AuditSearch, *page[T])
	// olderQueries returns the queries whose records find needs from a node of an earlier release.
	olderQueries func(api.AuditQuery) []api.AuditQuery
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
	// Services has the names in the node's trail that are equal or similar to the service of the query.
	Services []string `json:"services,omitempty"`
}

// Answer answers the question of another node.
func (s *Searcher) Answer(ctx context.Context, text []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(text, &q); err != nil {
		return nil, fmt.Errorf("read a search of the audit trail: %w", err)
	}

	switch q.Kind {
	case kindDone:
		s.snapshots.remove(q.Search)
		return []byte("{}"), nil
	case kindRecords:
		return encodeAnswer(ctx, s, &q, recordFinder, wholeAnswer)
	case kindAccesses:
		return encodeAnswer(ctx, s, &q, accessFinder, wholeAnswer)
	}
	return nil, fmt.Errorf("this release cannot search the audit trail for %.32q", q.Kind)
}

func wholeAnswer[T any](a answer[T]) ([]byte, error) { return json.Marshal(a) }

// AnswerNewest answers the api.AuditQuery of a node of an earlier release with an api.AuditResult.
func (s *Searcher) AnswerNewest(ctx context.Context, text []byte) ([]byte, error) {
	q := question{Kind: kindRecords}
	if err := json.Unmarshal(text, &q.Query.AuditQuery); err != nil {
		return nil, fmt.Errorf("query for audit records: %w", err)
	}

	return encodeAnswer(ctx, s, &q, recordFinder, func(a answer[api.AuditRecord]) ([]byte, error) {
		if i := slices.IndexFunc(a.Notices, isUnreadable); i >= 0 { // the result has no field for it
			return nil, errors.New(a.Notices[i].Text)
		}
		return json.Marshal(api.AuditResult{Records: oldestFirst(a.Results), More: a.More})
	})
}

// encodeAnswer encodes the answer of this node. It leaves out old results until that fits.
func encodeAnswer[T any](ctx context.Context, s *Searcher, q *question, f finder[T],
	encode func(answer[T]) ([]byte, error)) ([]byte, error) {
	a, err := answerHere(ctx, s, q, f, s.cfg.MaxAnswer*3/4)
	if err != nil {
		return nil, err
	}

	for {
		text, err := encode(a)
		if err != nil || len(text) <= s.cfg.MaxAnswer || len(a.Results) <= 1 {
			return text, err
		}
		a.Results = a.Results[:len(a.Results)*3/4]
		a.More = true
	}
}

// answerHere returns this node's part of a page, with about maxSize bytes at most.
func answerHere[T any](ctx context.Context, s *Searcher, q *question, f finder[T], maxSize int) (answer[T], error) {
	snap, isKept := s.snapshots.get(q.Search)
	if !isKept {
		var err error
		snap, err = s.takeSnapshot(ctx, f.kind)
		if errors.Is(err, errIndexing) {
			return answer[T]{Notices: []api.SearchNotice{indexingNotice(s.cfg.Node, f.kind)}}, nil
		}
		if err != nil {
			return answer[T]{}, err
		}
	}
	s.snapshots.put(q.Search, snap)

	a, err := answerFrom(ctx, snap, q, f, maxSize)
	a.Notices = append(a.Notices, snap.notices(&q.Query)...)
	if !isKept && !q.isFirstPage() {
		a.Notices = append(a.Notices, interruptedNotice(snap.node))
	}
	if q.Query.Service != "" {
		a.Services = nearNames(servicename.Plain(q.Query.Service), snap.index.services)
	}
	return a, err
}

func answerFrom[T any](ctx context.Context, snap *snapshot, q *question, f finder[T], maxSize int) (answer[T], error) {
	p := newPage[T](q, maxSize)
	f.find(ctx, snap, &q.Query, p)
	if err := ctx.Err(); err != nil {
		return answer[T]{}, fmt.Errorf("search the audit trail: %w", err)
	}

	p.trim()
	a := answer[T]{Results: p.results, More: p.more}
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
