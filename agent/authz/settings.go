// SPDX-License-Identifier: Apache-2.0

//go:build linux

package authz

import (
	"cmp"

	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/internal/session"
)

// PolicyOf returns the rules and the policy engines of a configuration.
func PolicyOf(r *settings.Proxy) Policy {
	p := Policy{Rules: map[string]Rule{}, Node: r.Name, Web: map[string]bool{}}
	for _, a := range r.Admins {
		p.Admins = append(p.Admins, AdminRule(a))
	}
	for _, g := range r.Grants {
		p.Givers = append(p.Givers, AdminRule{Allow: cmp.Or(g.Give, "false"), Roles: []string{g.Name}})
		p.Takers = append(p.Takers, AdminRule{Allow: cmp.Or(g.Take, "false"), Roles: []string{g.Name}})
	}
	for _, s := range r.Services {
		p.Rules[s.Key()] = Rule{Allow: s.Allow, Require: session.Requirement(s.Require), Accounts: AccountRulesOf(&s),
			Connectors: s.Connectors}
		p.Web[s.Key()] = s.Protocol == config.ProtocolHTTP
		if o := s.OPA; o != nil {
			p.Engines = append(p.Engines, opa.Config{Service: s.Key(), URL: o.URL, Timeout: o.Timeout, Cache: o.Cache,
				PerRequest: o.PerRequest, CA: r.FileContents[o.CAFile], Token: r.FirstWord(o.TokenFile),
				Revalidate: opa.Revalidate(o.Revalidate)})
		}
	}
	return p
}

// AccountRulesOf returns the rules for the accounts of a service.
func AccountRulesOf(s *config.Service) (list []AccountRule) {
	for _, a := range s.Accounts {
		list = append(list, AccountRule{Name: a.Name, Allow: a.Allow})
	}
	return list
}
