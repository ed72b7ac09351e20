// SPDX-License-Identifier: Apache-2.0

package cuts

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Limits of a report, and of its summary for the audit trail.
const (
	maxListed  = 1000
	maxRequest = 256  // bytes of a method with its path
	maxSummary = 4000 // bytes of names
)

var (
	errOrphan = session.Refuse(session.ReasonKilled, errors.New("its provider was removed from the configuration"))
	errTooOld = session.Refuse(session.ReasonDrain, errors.New("its old proxy process reached limits.old_process_age"))
)

// report lists each connection once, with the cause that comes first in a reload.
func report(sweep *authz.Sweep, orphans []session.Entry, tooOld []*session.Connection) *api.ReloadCuts {
	var list []api.Cut
	listed := map[*session.Connection]bool{}
	addConnection := func(c *session.Connection, kind string, why error) {
		owner, wasOpen := sweep.Open()[c]
		if wasOpen && !listed[c] {
			listed[c] = true
			list = append(list, connectionCut(kind, &owner, c, why))
		}
	}

	for _, e := range orphans {
		list = append(list, newCut(api.CutSession, &e.Session, errOrphan))
		for _, c := range e.Conns {
			addConnection(c, api.CutConnection, errOrphan)
		}
	}
	for _, c := range tooOld {
		addConnection(c, api.CutConnection, errTooOld)
	}
	for _, e := range sweep.Endings() {
		if e.Request == nil {
			addConnection(e.Connection, kindOf(&e), e.Why)
		} else {
			list = append(list, requestCut(&e))
		}
	}

	slices.SortFunc(list, func(a, b api.Cut) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Service, b.Service), cmp.Compare(a.User, b.User),
			cmp.Compare(a.Connection, b.Connection))
	})
	count := map[string]int{}
	for _, cut := range list {
		count[cut.Kind]++
	}
	return &api.ReloadCuts{Connections: count[api.CutConnection], Requests: count[api.CutRequest],
		Sessions: count[api.CutSession], Undecided: count[api.CutUndecided],
		List: slices.Clone(list[:min(len(list), maxListed)]), FailingEngines: failingEngines(sweep)}
}

func failingEngines(sweep *authz.Sweep) (list []api.EngineFailure) {
	failures := sweep.EngineFailures()
	for _, service := range slices.Sorted(maps.Keys(failures)) {
		err := failures[service]
		list = append(list, api.EngineFailure{Service: servicename.Plain(service), Error: authz.Why(err),
			Waiting: errors.Is(err, authz.ErrNoAnswerYet)})
	}
	return list
}

func kindOf(e *authz.Ending) string {
	switch {
	case e.Undecided:
		return api.CutUndecided
	case e.Request != nil:
		return api.CutRequest
	}
	return api.CutConnection
}

// newCut returns a cut without a connection.
func newCut(kind string, s *session.Session, why error) api.Cut {
	cut := api.Cut{Kind: kind, User: s.Identity.Label(), Issuer: s.Identity.Issuer, Subject: s.Identity.Subject,
		Session: s.ID, Why: authz.Why(why)}
	if kind != api.CutUndecided {
		cut.Reason = string(session.ReasonOf(why))
	}
	return cut
}

func connectionCut(kind string, s *session.Session, c *session.Connection, why error) api.Cut {
	cut := newCut(kind, s, why)
	cut.Connection = c.ID
	cut.Service = c.Service
	cut.Source = c.Source
	cut.Accounts = c.Accounts
	return cut
}

func requestCut(e *authz.Ending) api.Cut {
	request := e.Request.Method + " " + e.Request.Path

	cut := newCut(kindOf(e), &e.Session, e.Why)
	cut.Service = e.Request.Service
	cut.Source = e.Request.Source
	cut.Request = request[:min(len(request), maxRequest)]
	return cut
}

// summary returns the numbers of a report, and the names of the users by service.
func summary(c *api.ReloadCuts) string {
	users := map[string][]string{}
	for _, cut := range c.List { // sorted by user within a kind and a service
		where := cmp.Or(cut.Service, "signed out")
		if cut.Kind != api.CutUndecided && !slices.Contains(users[where], cut.User) {
			users[where] = append(users[where], cut.User)
		}
	}

	var groups []string
	for _, where := range slices.Sorted(maps.Keys(users)) {
		groups = append(groups, where+": "+strings.Join(users[where], ", "))
	}
	names := strings.Join(groups, "; ")
	if len(names) > maxSummary || c.Total()-c.Undecided > len(c.List) {
		names = listing.Prefix(names, maxSummary) + " and more"
	}

	text := c.String()
	if names != "" {
		text += " (" + names + ")"
	}
	if c.Undecided > 0 {
		text += fmt.Sprintf("; a policy engine hasn't decided on %d more", c.Undecided)
	}
	if len(c.FailingEngines) > 0 {
		text += "; missing responses from the policy engine for " + c.FailingEngines[0].Service
	}
	if more := len(c.FailingEngines) - 1; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
