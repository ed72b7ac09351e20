// SPDX-License-Identifier: Apache-2.0

package search

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/internal/members/roster"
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
	m := &merger[T]{page: newPage[T](q, maxPageSize), query: &q.Query.AuditQuery}
	var asking sync.WaitGroup
	var errHere error
	if len(others) < len(members) {
		asking.Go(func() {
			var a answer[T]
			a, errHere = answerHere(ctx, s, q, f, maxPageSize)
			m.add(s.self.Name, a)
		})
	}
	heard, err := askOthers(ctx, s, others, q, resolved, f, m)
	asking.Wait()
	if err := errors.Join(errHere, err); err != nil {
		return nil, api.SearchStatus{}, err
	}

	m.page.trim()
	status := api.SearchStatus{More: m.page.more, Notices: m.notices}
	if status.More && pages == withCursor {
		status.Next = cursor{q.Search, m.page.oldest}.String()
	} else if pages == withCursor {
		s.release(ctx, q.Search, heard.current)
	}

	for _, node := range heard.older {
		status.Notices = append(status.Notices, node.notices(q, m.page.more, m.page.oldest.Time)...)
	}
	s.noteMissingMembers(&status, q, heard.missing)
	s.noteRemovedNodes(&status, q)
	switch {
	case !q.isFirstPage():
	case len(m.page.results) == 0:
		s.explainEmpty(&status, resolved, m.covered)
	case servicename.Host(resolved.Service) != "" && len(heard.older) == 0: // settings and grants fit a mistyped host, too
		s.noteUnknownService(&status, resolved, m.covered)
	}

	slices.SortStableFunc(status.Notices, func(a, b api.SearchNotice) int { return strings.Compare(a.Node, b.Node) })
	return oldestFirst(m.page.results), status, nil
}

// release frees the places of a search that has no further page, here and at some members. Only the node that leads a
// search knows that: a member that has sent all its results may have to send some of them again.
func (s *Searcher) release(ctx context.Context, search string, members []roster.Member) {
	s.snapshots.remove(search)
	s.older.remove(search)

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
	older   map[roster.ID]olderNode
	missing []roster.Member // also the stopped ones, because they have records
}

// askOthers gives the answers of some members to m.
func askOthers[T any](ctx context.Context, s *Searcher, members []roster.Member, q *question, resolved *filter,
	f finder[T], m *merger[T]) (heard attendance, _ error) {
	var tooOld []roster.Member
	for r := range askForPage[T]().Ask(ctx, s.cfg.Fanout, members, *q) {
		switch {
		case r.Err == nil:
			comparesTexts := r.Answer.Begins.IsZero() && !slices.ContainsFunc(r.Answer.Notices, isIndexing)
			if comparesTexts && resolved.dependsOnNames() {
				r.Answer.Notices = append(r.Answer.Notices, unresolvedNotice(r.Member.Name))
			}
			m.add(r.Member.Name, r.Answer)
			heard.current = append(heard.current, r.Member)
		case r.TooOld():
			tooOld = append(tooOld, r.Member)
		default:
			heard.missing = append(heard.missing, r.Member)
		}
	}

	heard.older = s.olderNodes(ctx, q, tooOld, f.olderQueries(q.Query.AuditQuery))
	for _, member := range tooOld {
		node, hasAnswered := heard.older[member.ID]
		if !hasAnswered {
			heard.missing = append(heard.missing, member)
			continue
		}

		a, err := answerFrom(ctx, node.snapshot, resolved, f, newPage[T](q, maxPageSize))
		if err != nil {
			return heard, err
		}
		m.add(member.Name, a)
	}
	return heard, nil
}

// merger makes one page from the answers of all nodes. It is safe to call add concurrently.
type merger[T any] struct {
	query *api.AuditQuery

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
		if record, ok := any(&r.Value).(*api.AuditRecord); ok && !m.query.MatchesServiceNode(record) {
			continue // from an earlier release
		}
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
