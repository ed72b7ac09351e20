// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"fmt"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
)

// closedSearch finds the services that are closed for one user. Like a list of ends, it gives up after endsBudget.
type closedSearch struct {
	catalog *Catalog
	user    authz.Input
	known   map[endKey]opening
	began   time.Time
}

// opening is a result of authz.Program.OpenAt, with the user's accounts at that time.
type opening struct {
	at       time.Time
	accounts []string
}

type describeFunc = func(replica) (_ api.Service, listed bool)

// describer adds the closed replicas of an entry to the open ones. It leaves out those whose server is open at another
// node, because clients must go there.
func (s *closedSearch) describer(e entry, describeOpen describeFunc) describeFunc {
	if !slices.ContainsFunc(e.replicas, func(r replica) bool { return r.mayRead("now") }) {
		return describeOpen
	}

	divided := s.catalog.divided(e)
	openServers := map[string]bool{}
	for _, r := range e.replicas {
		if _, open := describeOpen(r); open && !divided {
			return describeOpen
		} else if open {
			openServers[s.catalog.serverID(r)] = true
		}
	}

	return func(r replica) (api.Service, bool) {
		if openServers[s.catalog.serverID(r)] {
			return describeOpen(r)
		}
		return s.describe(r)
	}
}

// describe is for a replica that refuses the user now.
func (s *closedSearch) describe(r replica) (_ api.Service, closed bool) {
	in := r.input(s.user)
	allRules := keyOf(r.Service)
	allRules.allow = fmt.Sprintf("%q %q", r.Allow, r.AccountRules)

	key := endKeyOf(allRules, in)
	found, known := s.known[key]
	if !known {
		found = s.search(r, in)
		s.known[key] = found
	}

	service := r.Service.Service
	service.Host = r.host()
	service.Closed = true
	if found.at.After(in.Now) {
		service.Opens = found.at
	}
	if len(r.AccountRules) > 0 {
		service.Accounts = &found.accounts
	}
	return service, !found.at.IsZero()
}

// search finds nothing for a rule of a later release, which only its node can evaluate.
func (s *closedSearch) search(r replica, in authz.Input) (found opening) {
	program, err := s.catalog.rules[keyOf(r.Service)]()
	if err != nil {
		return opening{}
	}

	accounts := make([]*authz.Program, len(r.AccountRules))
	for i, rule := range r.AccountRules {
		if accounts[i], err = s.catalog.rules[ruleKey{allow: rule.Allow}](); err != nil {
			return opening{}
		}
	}

	found.at = program.OpenAt(in, accounts, endsBudget-time.Since(s.began))
	for i, account := range accounts {
		if !found.at.IsZero() && account.AllowsAt(in, found.at) {
			found.accounts = append(found.accounts, r.AccountRules[i].Name)
		}
	}
	return found
}

// opensBefore reports whether the user can use a sooner than b.
func opensBefore(a, b api.Service) bool {
	if !a.Closed || !b.Closed {
		return b.Closed
	}
	return !a.Opens.IsZero() && (b.Opens.IsZero() || a.Opens.Before(b.Opens))
}
