// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"slices"
	"strings"
	"sync"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
)

// rules holds the policies of all members. Each is compiled at its first use: most nodes never list services.
type rules map[ruleKey]func() (*authz.Program, error)

type ruleKey struct {
	allow string
	web   bool
}

func keyOf(s *Service) ruleKey {
	return ruleKey{s.Allow, s.Host != "" || s.Protocol == api.ProtocolKubernetes}
}

func (k ruleKey) compile() (*authz.Program, error) {
	if k.web {
		return authz.CompileWeb(k.allow)
	}
	return authz.Compile(k.allow)
}

func (r rules) add(s *Service, earlier rules) {
	keys := []ruleKey{keyOf(s)}
	for _, a := range s.AccountRules {
		keys = append(keys, ruleKey{allow: a.Allow})
	}
	for _, key := range keys {
		r[key] = earlier[key]
		if r[key] == nil {
			r[key] = sync.OnceValues(key.compile)
		}
	}
}

// programsOf returns the rules of a service and of its accounts. Known is false for a rule of a later release, which
// only its node can evaluate.
func (r rules) programsOf(s *Service) (program *authz.Program, accounts []*authz.Program, known bool) {
	program, err := r[keyOf(s)]()
	if err != nil {
		return nil, nil, false
	}

	accounts = make([]*authz.Program, len(s.AccountRules))
	for i, rule := range s.AccountRules {
		if accounts[i], err = r[ruleKey{allow: rule.Allow}](); err != nil {
			return nil, nil, false
		}
	}
	return program, accounts, true
}

// describer returns describe for the replicas of one list. It evaluates a rule that cannot read the connector once for
// all connectors.
func (r rules) describer(user authz.Input) func(replica) (_ api.Service, listed bool) {
	type result struct {
		service api.Service
		listed  bool
	}
	known := map[*Service]result{}
	return func(at replica) (api.Service, bool) {
		res, ok := known[at.Service]
		if !ok {
			res.service, res.listed = r.describe(at.Service, at.input(user))
			if at.connector != nil && !at.mayRead("connector") {
				known[at.Service] = res
			}
		}
		res.service.Host = at.host()
		return res.service, res.listed
	}
}

// input completes the input of a rule with the service, the node and the connector.
func (r replica) input(user authz.Input) authz.Input {
	user.Service = r.Name
	user.Node = r.member.Name
	if r.connector != nil {
		user.Connector = &authz.Connector{Name: r.connector.Name, Labels: r.connector.Labels}
	}
	return user
}

func (s *Service) mayRead(variable string) bool {
	names := func(a authz.AccountRule) bool { return strings.Contains(a.Allow, variable) }
	return strings.Contains(s.Allow, variable) || slices.ContainsFunc(s.AccountRules, names)
}

// describe returns a service with the accounts of a session, and whether it is listed for that session.
func (r rules) describe(s *Service, in authz.Input) (_ api.Service, listed bool) {
	if !r.allow(keyOf(s), in) {
		return api.Service{}, false
	}
	if len(s.AccountRules) == 0 {
		return s.Service, true
	}
	var names []string
	for _, a := range s.AccountRules {
		if r.allow(ruleKey{allow: a.Allow}, in) {
			names = append(names, a.Name)
		}
	}
	return r.withAccounts(s, names, in), names != nil
}

// withAccounts returns a service with some of its accounts. Commands name the first one, so those that the user has
// only by a grant come last. As in the proxy, only the account's own rule counts for that.
func (r rules) withAccounts(s *Service, names []string, in authz.Input) api.Service {
	in.Grants = nil

	var usual, byGrant []string
	for _, a := range s.AccountRules {
		switch {
		case !slices.Contains(names, a.Name):
		case strings.Contains(a.Allow, "grants") && !r.allow(ruleKey{allow: a.Allow}, in):
			byGrant = append(byGrant, a.Name)
		default:
			usual = append(usual, a.Name)
		}
	}

	forUser := s.Service
	forUser.Accounts = new(slices.Concat(usual, byGrant))
	if len(usual) == 1 && len(byGrant) > 0 {
		forUser.UsualAccount = usual[0]
	}
	return forUser
}

func (r rules) allow(key ruleKey, in authz.Input) bool {
	program, err := r[key]()
	if err != nil {
		return true // a rule of a later release, which only its node can evaluate
	}
	allowed, _ := program.Allow(in) // false after an error, as at its node
	return allowed
}
