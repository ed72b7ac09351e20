// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
)

// statementFilter selects among the statements that may still run. It gets the session that has sent the statement.
type statementFilter = func(*session.Session, api.RunningStatement) bool

type person struct{ issuer, subject string }

func personOf(i *session.Identity) person { return person{i.Issuer, i.Subject} }

// statementsFor stops and reports the statements of this node.
func (x *Executor) statementsFor(ctx context.Context, q question, began session.Instant) (a statementsAnswer) {
	retryBefore := began
	if q.OnlyReport {
		retryBefore = 0
	}

	isMeant := x.statementsOf(q)
	cancelled, running := x.Terminator.StopStatements(ctx, retryBefore, isMeant)
	a.Cancelled = cancelled
	a.Cancelling = len(running) > 0 && x.Terminator.Statements.Cancelling(running)
	if !q.OnlyReport {
		a.Finished = x.Terminator.Statements.CountFinished(began, isMeant)
	}

	for _, s := range running {
		a.add(s)
	}
	for _, s := range x.Terminator.Statements.NotVisible(isMeant) {
		a.addNotVisible(s)
	}
	return a
}

// hasForgotten reports whether this node has given up on a statement that may be the people's.
func (x *Executor) hasForgotten(q question) bool {
	isMeant := x.statementsOf(q)
	return slices.ContainsFunc(x.Terminator.Statements.Forgotten(), func(note statements.Forgotten) bool {
		owner := session.Session{Identity: session.Identity{Issuer: note.Issuer, Subject: note.Subject}}
		return note.Subject == "" || isMeant(&owner, api.RunningStatement{})
	})
}

// statementsOf returns the filter of an order. A statement belongs to its person. So an order means all statements of
// the people whose sessions it has ended or names, and those whose own session it selects.
func (x *Executor) statementsOf(q question) statementFilter {
	if q.Revoked != nil {
		return x.statementsUnder(q.Revoked)
	}
	if id := q.Request.Connection; id != 0 {
		return func(_ *session.Session, s api.RunningStatement) bool { return s.Connection == id }
	}

	if q.Connector != "" || q.GoneConnectors {
		return func(_ *session.Session, s api.RunningStatement) bool {
			_, host := api.SplitService(s.Service)
			isConnector := host != "" && !strings.EqualFold(host, x.self.Name)
			return isConnector && (host == q.Connector || (q.GoneConnectors && !x.Agent.HasConnector(host)))
		}
	}

	return x.ofPeople(q, q.Request)
}

// ofPeople selects what belongs to the people of an order, and what the selectors of a request select.
func (x *Executor) ofPeople(q question, selectors api.KillRequest) statementFilter {
	filter := sync.OnceValue(func() statementFilter { // there are hardly ever statements
		people := x.peopleOf(q)
		selects := x.selectsStatement(selectors)
		var matchers []func(*session.Session) bool
		for _, who := range q.Who {
			matchers = append(matchers, x.Matcher(who))
		}

		return func(s *session.Session, running api.RunningStatement) bool {
			matches := func(matcher func(*session.Session) bool) bool { return matcher(s) }
			return people[personOf(&s.Identity)] || slices.ContainsFunc(matchers, matches) || selects(s, running)
		}
	})
	return func(s *session.Session, running api.RunningStatement) bool { return filter()(s, running) }
}

func (x *Executor) peopleOf(q question) map[person]bool {
	people := map[person]bool{}
	ended, _ := x.Table.EndedBy(q.End) // the proof reports a failed disk
	for _, e := range ended {
		people[personOf(e.User)] = true
	}

	ids := q.ByID
	if q.Request.DryRun { // it has ended nothing
		matched, _ := x.Match(q.Request) // the node that takes the order reports an error
		ids = slices.Concat(ids, matched, q.Matched)
	}
	for _, id := range ids {
		if s, _, err := x.Table.Get(id.String()); err == nil {
			people[personOf(&s.Identity)] = true
		}
	}
	return people
}

// selectsStatement applies the selectors of a kill to a statement, as if its connection were still open.
func (x *Executor) selectsStatement(req api.KillRequest) statementFilter {
	sel, _, err := x.selector(req)
	people, _ := x.Table.Resolve(usersOf(req))
	isMeant := func(s *session.Session) bool {
		if len(people) == 0 { // the table has forgotten the user
			return usersOf(req).Matches(s)
		}
		return matchesAs(session.Match{}, people, s)
	}

	return func(s *session.Session, running api.RunningStatement) bool {
		switch {
		case err != nil || sel.IsZero():
			return false
		case !strings.HasPrefix(s.ID.String(), strings.ToLower(sel.ID)):
			return false
		case sel.Subject != "" && !isMeant(s):
			return false
		case sel.Group != "" && !s.Identity.HasGroupNamed(sel.Group):
			return false
		case sel.Service != "" && !servicename.Matches(running.Service, sel.Service):
			return false
		}
		return sel.Where == nil || sel.Where(*s, []*session.Connection{{Service: running.Service}})
	}
}
