// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Grant is a name that a member gives.
type Grant struct {
	Name     string `json:"name"`
	OnlyRoot bool   `json:"only_root,omitempty"` // it has no rule for givers or takers
}

// OfferedGrants returns each grant with a member that gives it. It prefers one at which people can do that themselves,
// and sign in.
func (c *Catalog) OfferedGrants() (list []api.GrantNeed) {
	severalIssuers := c.hasSeveralIssuers()
	seen := map[string]bool{}
	add := func(fits func(*Member, Grant) bool) {
		for _, m := range c.members {
			for _, g := range m.Grants {
				if seen[g.Name] || !fits(m, g) {
					continue
				}

				need := api.GrantNeed{Name: g.Name, Node: m.Name, NeedsIssuer: severalIssuers}
				if !g.OnlyRoot {
					need.Agent = m.Address
				}
				list = append(list, need)
				seen[g.Name] = true
			}
		}
	}

	add(func(m *Member, g Grant) bool { return !g.OnlyRoot && m.signsIn() })
	add(func(_ *Member, g Grant) bool { return !g.OnlyRoot })
	add(func(*Member, Grant) bool { return true })
	return list
}

// hasSeveralIssuers counts those of people and of machines, at all members.
func (c *Catalog) hasSeveralIssuers() bool {
	issuers := map[string]bool{}
	for _, m := range c.members {
		for _, p := range slices.Concat(m.Providers, m.MachineIssuers) {
			issuers[p.Issuer] = true
		}
	}
	return len(issuers) > 1
}

// UnknownGrants reports the rules which read a grant that no member gives.
func (c *Catalog) UnknownGrants() (list []api.Problem) {
	offered := map[string]bool{}
	for _, need := range c.OfferedGrants() {
		offered[need.Name] = true
	}

	readers := map[string][]string{} // by grant
	for _, m := range c.members {
		for _, s := range slices.Concat(m.Services, m.ForConnectors) {
			for _, name := range c.grantsNamedBy(&s) {
				if !offered[name] && !slices.Contains(readers[name], s.Name) {
					readers[name] = append(readers[name], s.Name)
				}
			}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(readers))[:min(len(readers), maxDrift)] {
		list = append(list, api.Problem{About: "grants",
			Text: fmt.Sprintf("no one can get %.64q, which the rules "+
				"for %s refer to", name, listing.FirstFew(readers[name], ", ")),
			Hint: "fix the name, or add it to the grants section on the nodes where users sign in"})
	}
	return list
}

func (c *Catalog) grantsNamedBy(s *Service) (names []string) {
	if !s.mayRead("grants") {
		return nil
	}

	if program, accounts, known := c.rules.programsOf(s); known {
		for _, p := range append(accounts, program) {
			names = append(names, p.NamedGrants()...)
		}
	}
	return names
}

// ReadersOf returns the names of the services whose rules read a grant, as configurations have them. SSH has those
// among them that give a shell, and clusters those of Kubernetes.
func (c *Catalog) ReadersOf(grant string) (all, ssh, clusters []string) {
	for _, m := range c.members {
		for _, s := range slices.Concat(m.Services, m.ForConnectors) {
			if !c.readsGrant(&s, grant) {
				continue
			}

			all = append(all, s.Name)
			switch s.Protocol {
			case config.ProtocolSSH:
				ssh = append(ssh, s.Name)
			case api.ProtocolKubernetes:
				clusters = append(clusters, s.Name)
			}
		}
	}

	slices.Sort(all)
	slices.Sort(ssh)
	slices.Sort(clusters)
	return slices.Compact(all), slices.Compact(ssh), slices.Compact(clusters)
}

// MayReadGrant reports whether the rules of a node's service read a grant. It is true for a service that the catalog
// lacks, such as one of a removed node.
func (c *Catalog) MayReadGrant(node, service, grant string) bool {
	var found []Service
	for _, m := range c.members {
		if m.Name == node {
			found = slices.Concat(found, m.Services, m.ForConnectors)
		}
	}

	found = slices.DeleteFunc(found, func(s Service) bool { return s.Name != service })
	return len(found) == 0 || slices.ContainsFunc(found, func(s Service) bool { return c.readsGrant(&s, grant) })
}

func (c *Catalog) readsGrant(s *Service, grant string) bool {
	if !s.mayRead("grants") {
		return false
	}

	reads := func(p *authz.Program) bool { return p.ReadsGrant(grant) }
	program, accounts, known := c.rules.programsOf(s)
	return !known || reads(program) || slices.ContainsFunc(accounts, reads)
}

// missingGrants returns the grant that an input lacks for a replica, or those for each of its accounts.
func (s *closedSearch) missingGrants(r replica, in authz.Input) (list []api.GrantNeed) {
	if !r.mayRead("grants") || time.Since(s.began) > endsBudget {
		return nil
	}
	program, accounts, known := s.catalog.rules.programsOf(r.Service)
	if !known {
		return nil
	}

	if len(accounts) == 0 {
		if need, found := authz.MissingGrant(in, s.offered, program); found {
			list = append(list, need)
		}
	}
	for i, account := range accounts {
		if need, found := authz.MissingGrant(in, s.offered, program, account); found {
			need.Account = r.AccountRules[i].Name
			list = append(list, need)
		}
	}
	return list
}
