// SPDX-License-Identifier: Apache-2.0

package search

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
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

	members := s.members.Named(search.Node)
	others := slices.DeleteFunc(slices.Clone(members), func(m roster.Member) bool { return m.ID == s.self.ID })

	resolved := s.filterFor(&q.Query, nil)
	m := &merger[T]{page: newPage[T](q, maxPageSize)}
	var asking sync.WaitGroup
	var errHere error
	if len(others) < len(members) {
		asking.Go(func() {
			var a answer[T]
			a, errHere = answerHere(ctx, s, q, f, maxPageSize)
			m.add(s.self.Name, a)
		})
	}
	heard := askOthers(ctx, s, others, q, m)
	asking.Wait()
	if errHere != nil {
		return nil, api.SearchStatus{}, errHere
	}

	m.page.trim()
	status := api.SearchStatus{More: m.page.more, Notices: m.notices}
	if status.More && pages == withCursor {
		status.Next = cursor{q.Search, m.page.oldest}.String()
	} else if pages == withCursor {
		s.release(ctx, q.Search, heard.current)
	}

	s.noteMissingMembers(&status, q, heard.missing)
	s.noteRemovedNodes(&status, q)
	switch {
	case !q.isFirstPage():
	case len(m.page.results) == 0:
		s.explainEmpty(&status, resolved, m.covered)
	case servicename.Host(resolved.Service) != "": // settings and grants fit a mistyped host, too
		s.noteUnknownService(&status, resolved, m.covered)
	}

	slices.SortStableFunc(status.Notices, func(a, b api.SearchNotice) int { return strings.Compare(a.Node, b.Node) })
	return oldestFirst(m.page.results), status, nil
}

// release frees the places of a search that has no further page, here and at some members. Only the node that leads a
// search knows that: a member that has sent all its results may have to send some of them again.
func (s *Searcher) release(ctx context.Context, search string, members []roster.Member) {
	s.snapshots.remove(search)

	ctx, cancel := context.WithTimeout(ctx, time.Second) // later searches push out a snapshot that stays
	defer cancel()

	askForPage[any]().Tell(ctx, s.cfg.Fanout, members, question{Kind: kindDone, Search: search})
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

// attendance says what has become of the members that were asked.
type attendance struct {
	current []roster.Member // have answered with a page
	missing []roster.Member // also the stopped ones, because they have records
}

// askOthers gives the answers of some members to m.
func askOthers[T any](ctx context.Context, s *Searcher, members []roster.Member, q *question,
	m *merger[T]) (heard attendance) {
	for r := range askForPage[T]().Ask(ctx, s.cfg.Fanout, members, *q) {
		if r.Err != nil {
			heard.missing = append(heard.missing, r.Member)
			continue
		}

		m.add(r.Member.Name, r.Answer)
		heard.current = append(heard.current, r.Member)
	}
	return heard
}

// merger makes one page from the answers of all nodes. It is safe to call add concurrently.
type merger[T any] struct {
	mu      sync.Mutex
	page    *page[T]
	notices []api.SearchNotice
	covered []coverage
}

// add takes the answer of a member.
func (m *merger[T]) add(node string, a answer[T]) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if a.More { // older results of other nodes must wait for those of this node
		m.page.endAt(a.Results[len(a.Results)-1].At)
	}
	for _, r := range a.Results {
		m.page.add(r)
	}

	a.node = node
	m.covered = append(m.covered, a.coverage)
	for _, n := range a.Notices {
		if n.Node != "" || !slices.Contains(m.notices, n) {
			m.notices = append(m.notices, n)
		}
	}
}
