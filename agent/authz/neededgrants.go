// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/session"
)

// fewest returns those of some grants that are needed, if all together suffice. It prefers the first ones.
func fewest(grants HeldGrants, suffice func(HeldGrants) bool) HeldGrants {
	if len(grants) == 0 || !suffice(grants) {
		return nil
	}
	for i := range slices.Backward(grants) {
		if without := slices.Concat(grants[:i], grants[i+1:]); suffice(without) {
			grants = without
		}
	}
	return grants
}

// MissingGrant returns the first of the offered grants that an input needs to pass some rules. It returns false if no
// grant would help, or if the rules allow the input already or after an extension of the session.
func MissingGrant(in Input, offered []api.GrantNeed, rules ...*Program) (api.GrantNeed, bool) {
	var candidates HeldGrants
	for _, need := range offered {
		if slices.ContainsFunc(rules, func(p *Program) bool { return p.ReadsGrant(need.Name) }) {
			candidates = append(candidates, session.TimedGrant{Name: need.Name, Until: in.Now.Add(time.Hour)})
		}
	}

	held := in.inForce()
	missing := fewest(candidates, func(more HeldGrants) bool {
		in.Grants = new(slices.Concat(held, more))
		return !slices.ContainsFunc(rules, func(p *Program) bool { return !p.AllowsAt(in, in.Now) })
	})
	if len(missing) == 0 {
		return api.GrantNeed{}, false
	}

	need := offered[slices.IndexFunc(offered, func(n api.GrantNeed) bool { return n.Name == missing[0].Name })]
	for _, other := range missing[1:] {
		need.With = strings.TrimSpace(need.With + " " + other.Name)
	}
	need.Who = cmp.Or(in.Session.Identity.Verified().Email, in.Session.Identity.Subject)
	if need.NeedsIssuer {
		need.Issuer = in.Session.Identity.Issuer
	}
	return need, true
}

// missingGrant is MissingGrant for a service, with one of its accounts. The empty name means any account.
func (s *Set) missingGrant(r rule, in Input, account string) (api.GrantNeed, bool) {
	if !r.clock.readsGrants {
		return api.GrantNeed{}, false
	}

	offered := s.agent.OfferedGrants()
	if len(r.accounts) == 0 {
		return MissingGrant(in, offered, r.program)
	}
	for _, a := range r.accounts {
		if account != "" && a.name != account {
			continue
		}
		if need, found := MissingGrant(in, offered, r.program, a.program); found {
			return need, true
		}
	}
	return api.GrantNeed{}, false
}

// explainGrant adds an *endtext.ClosedError to the refusal of a request, if a grant would allow it.
func (s *Set) explainGrant(refusal error, request *OpenRequest, sess *session.Session) error {
	r, in := s.find(sess, request.Service, request.Source)
	in.Request = &request.Request

	need, found := s.missingGrant(r, in, "")
	if !found {
		return refusal
	}
	return fmt.Errorf("%w: %w", refusal, &endtext.ClosedError{Grant: need})
}

// GrantForAccount returns the grant that a session lacks for an account, if the rules would then allow it.
func (a *Authorizer) GrantForAccount(s session.Session, service, account string,
	source netip.AddrPort) (api.GrantNeed, bool) {
	rules := a.rules.Load()
	r, in := rules.find(&s, service, source)
	return rules.missingGrant(r, in, account)
}

// GrantsBehind returns the value of Grants for a new connection: those without which the rules would refuse it, or
// some of its requests.
func (a *Authorizer) GrantsBehind(c *session.Connection) (names []string) {
	rules := a.rules.Load()
	if !rules.clockUseOf(c.Service).readsGrants {
		return nil
	}
	s, err := a.Table.ByID(c.Session())
	if err != nil {
		return nil // the connection is refused
	}

	r, in := rules.find(&s, c.Service, c.Source)
	return r.grantsBehind(in, c.Accounts).forRecords()
}

// recordGrants reports the grants without which the rules would have refused a request, if there are any.
func (a *Authorizer) recordGrants(rules *Set, request *OpenRequest) {
	if !rules.clockUseOf(request.Service).readsGrants {
		return
	}
	s, err := a.Table.ByKey(request.Key)
	if err != nil {
		return // its connection ends
	}

	r, in := rules.find(&s, request.Service, request.Source)
	in.Request = &request.Request
	if needed := r.grantsBehind(in, nil); len(needed) > 0 {
		a.Agent.RequestGranted(request, s, needed.forRecords())
	}
}

// forRecords returns the value of api.AuditRecord.Grants.
func (held HeldGrants) forRecords() (names []string) {
	for _, g := range held {
		names = append(names, g.Name+" ("+g.ID+")")
	}
	return names
}

// grantsBehind returns the grants that an input needs for some accounts. Of several that would do, it takes the one
// that lasts longest.
func (r rule) grantsBehind(in Input, accounts []string) HeldGrants {
	if r.program == nil {
		return nil
	}
	rules := []*Program{r.program}
	for _, a := range r.accounts {
		if slices.Contains(accounts, a.name) {
			rules = append(rules, a.program)
		}
	}

	held := in.inForce()
	slices.SortStableFunc(held, func(a, b session.TimedGrant) int { return b.Until.Compare(a.Until) })

	without := in
	without.Grants = nil
	if r.program.seesRequest && r.program.undecided(without) { // later requests decide what is needed
		return slices.DeleteFunc(held, func(g session.TimedGrant) bool { return !r.program.ReadsGrant(g.Name) })
	}
	return fewest(held, func(some HeldGrants) bool {
		in.Grants = &some
		return !slices.ContainsFunc(rules, func(p *Program) bool {
			allowed, _ := p.Allow(in) // false after an error
			return !allowed
		})
	})
}
