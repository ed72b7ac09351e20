// SPDX-License-Identifier: Apache-2.0

package search

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// maxPageSize limits a page, in bytes of JSON.
const maxPageSize = 16 << 20

// paging says whether the caller can ask for further pages.
type paging bool

const (
	withCursor paging = true
	onePage    paging = false
)

// askAll returns a page with the results of all nodes, oldest first.
func askAll[T any](ctx context.Context, s *Searcher, search api.AuditSearch, f finder[T],
	pages paging) ([]T, api.SearchStatus, error) {
	q, err := questionFor(search, f.kind, pages)
	if err != nil {
		return nil, api.SearchStatus{}, err
	}

	m := &merger[T]{page: newPage[T](q, maxPageSize), answered: map[string]int{}, services: map[string]bool{}}
	var asking sync.WaitGroup
	var errHere error
	if q.selects(s.cfg.Node) {
		asking.Go(func() {
			var a answer[T]
			a, errHere = answerHere(ctx, s, q, f, maxPageSize)
			m.add("", a)
		})
	}
	older, err := askOthers(ctx, s, q, f, m)
	asking.Wait()
	if err := errors.Join(errHere, err); err != nil {
		return nil, api.SearchStatus{}, err
	}

	m.page.trim()
	status := api.SearchStatus{More: m.page.more, Notices: m.notices}
	if status.More && pages == withCursor {
		status.Next = cursor{q.Search, m.page.oldest}.String()
	} else if pages == withCursor {
		s.release(ctx, q.Search, func(node string) bool { return m.answered[node] > 0 && older[node].snapshot == nil })
	}

	for name, node := range older {
		status.Notices = append(status.Notices, node.notices(name, q, m.page.more, m.page.oldest.Time)...)
	}
	s.noteAbsentNodes(&status, q, m.answered)
	knowsAllServices := !slices.ContainsFunc(status.Notices, isIndexing)
	if search.Service != "" && q.isFirstPage() && len(m.page.results) == 0 && knowsAllServices {
		s.noteUnknownService(&status, search.Service, m.services)
	}

	slices.SortStableFunc(status.Notices, func(a, b api.SearchNotice) int { return strings.Compare(a.Node, b.Node) })
	return oldestFirst(m.page.results), status, nil
}

// release frees the places of a search that has no further page, here and at some members. Only the node that leads a
// search knows that: a member that has sent all its results may have to send some of them again.
func (s *Searcher) release(ctx context.Context, search string, which func(node string) bool) {
	s.snapshots.remove(search)
	s.older.remove(search)

	ctx, cancel := context.WithTimeout(ctx, time.Second) // later searches push out a snapshot that stays
	defer cancel()

	text, _ := json.Marshal(question{Kind: kindDone, Search: search}) // all types have a JSON form
	s.cfg.Ask(ctx, text, which, func(string, []byte) error { return nil })
}

func questionFor(search api.AuditSearch, k resultKind, pages paging) (*question, error) {
	q := &question{Kind: k, Query: search}
	q.Query.Cursor = ""

	switch {
	case search.Cursor != "":
		c, err := parseCursor(search.Cursor)
		if err != nil {
			return nil, err
		}
		q.Search = c.Search
		q.Before = c.Before
	case pages == withCursor:
		q.Search = rand.Text()
	}
	return q, nil
}

// selects reports whether the question is for a node.
func (q *question) selects(node string) bool {
	return q.Query.Node == "" || strings.EqualFold(q.Query.Node, node)
}

// askOthers gives the answers of the other members to m. It returns those of an earlier release that have answered.
func askOthers[T any](ctx context.Context, s *Searcher, q *question, f finder[T],
	m *merger[T]) (map[string]olderNode, error) {
	text, err := json.Marshal(q)
	if err != nil {
		return nil, fmt.Errorf("write a search of the audit trail: %w", err)
	}

	_, outdated := s.cfg.Ask(ctx, text, q.selects, func(node string, text []byte) error {
		var a answer[T]
		if err := json.Unmarshal(text, &a); err != nil {
			return err
		}
		if a.More && len(a.Results) == 0 {
			return errors.New("the answer does not say where to go on")
		}

		m.add(node, a)
		return nil
	})

	older := s.olderNodes(ctx, q, outdated, f.olderQueries(q.Query.AuditQuery))
	for name, node := range older {
		a, err := answerFrom(ctx, node.snapshot, q, f, maxPageSize)
		if err != nil {
			return nil, err
		}
		m.add(name, a)
	}
	return older, nil
}

// merger makes one page from the answers of all nodes. It is safe to call add concurrently.
type merger[T any] struct {
	mu       sync.Mutex
	page     *page[T]
	answered map[string]int // counts the other members by name, because two can have the same
	notices  []api.SearchNotice
	services map[string]bool
}

// add takes the answer of a member. The name is empty for this node.
func (m *merger[T]) add(node string, a answer[T]) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if a.More { // older results of other nodes must wait for those of this node
		m.page.endAt(a.Results[len(a.Results)-1].At)
	}
	for _, r := range a.Results {
		m.page.add(r)
	}

	m.answered[node]++
	m.notices = append(m.notices, a.Notices...)
	for _, name := range a.Services {
		m.services[name] = true
	}
}
