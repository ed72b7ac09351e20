// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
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
	offered []api.GrantNeed
	known   map[endKey]opening
	began   time.Time
}

// opening has the time and the grants that open a service, and the user's accounts then.
type opening struct {
	at       time.Time // from authz.Program.OpenAt
	grants   []api.GrantNeed
	accounts []string
}

type describeFunc = func(replica) (_ api.Service, listed bool)

// describer adds the closed replicas of an entry to the open ones. It leaves out those whose server is open at another
// node, because clients must go there.
func (s *closedSearch) describer(e entry, describeOpen describeFunc) describeFunc {
	if !slices.ContainsFunc(e.replicas, func(r replica) bool { return r.mayRead("now") || r.mayRead("grants") }) {
		return describeOpen
	}
	describeOpen = s.withGrants(describeOpen)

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

// withGrants adds the grants that would give further accounts of the replicas that are open.
func (s *closedSearch) withGrants(describeOpen describeFunc) describeFunc {
	return func(r replica) (api.Service, bool) {
		service, open := describeOpen(r)
		if !open || len(r.AccountRules) < 2 || !r.mayRead("grants") {
			return service, open
		}

		if needs := s.openingOf(r).grants; len(needs) > 0 {
			service.NeedsGrants = &needs
		}
		return service, open
	}
}

// describe is for a replica that refuses the user now.
func (s *closedSearch) describe(r replica) (_ api.Service, closed bool) {
	found := s.openingOf(r)

	service := r.Service.Service
	if len(r.AccountRules) > 0 {
		whenOpen := r.input(s.user)
		whenOpen.Now = cmp.Or(found.at, s.user.Now)
		service = s.catalog.rules.withAccounts(r.Service, found.accounts, whenOpen)
	}
	service.Host = r.host()
	service.Closed = true
	if found.at.After(s.user.Now) {
		service.Opens = found.at
	}
	if len(found.grants) > 0 {
		service.NeedsGrants = &found.grants
	}
	return service, !found.at.IsZero() || len(found.grants) > 0
}

// openingOf searches once for all replicas with the same rules and inputs.
func (s *closedSearch) openingOf(r replica) opening {
	in := r.input(s.user)
	allRules := keyOf(r.Service)
	allRules.allow = fmt.Sprintf("%q %q", r.Allow, r.AccountRules)

	key := endKeyOf(allRules, in)
	if _, known := s.known[key]; !known {
		s.known[key] = s.search(r, in)
	}
	return s.known[key]
}

func (s *closedSearch) search(r replica, in authz.Input) (found opening) {
	program, accounts, known := s.catalog.rules.programsOf(r.Service)
	if !known {
		return opening{}
	}

	found.grants = s.missingGrants(r, in)
	found.at = program.OpenAt(in, accounts, endsBudget-time.Since(s.began))
	for i, account := range accounts {
		name := r.AccountRules[i].Name
		withGrant := slices.ContainsFunc(found.grants, func(need api.GrantNeed) bool { return need.Account == name })
		if withGrant || (!found.at.IsZero() && account.AllowsAt(in, found.at)) {
			found.accounts = append(found.accounts, name)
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
