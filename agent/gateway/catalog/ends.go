// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/session"
)

// endsBudget limits the time for one list of ends. Each rule is evaluated many times, and other members choose them.
const endsBudget = time.Second

// EndsQuery asks until when a session may use its services.
type EndsQuery struct {
	Session    session.Session
	Source     netip.Addr
	Grants     authz.HeldGrants
	Service    string    // empty: all
	Now, Limit time.Time // later ends are left out
	// Engine returns the end that the policy engine has named for a service of this node, or the zero time.
	Engine func(s session.Session, service string) time.Time
	// InUse reports whether a connection to an SSH service of this node can be logged in to an account. It may be nil.
	InUse func(s session.Session, service, account string) bool
}

// Ends returns the ends that policy sets, the earliest first. Allowed is false if the rules allow none of the selected
// services now. Of a service's replicas, the first one that allows the session counts. A service that only an
// extension would allow has an end with no time left.
func (c *Catalog) Ends(q EndsQuery) (list []api.AccessEnd, allowed bool) {
	user := authz.Input{Session: &q.Session, Source: q.Source, Now: q.Now, Grants: &q.Grants}
	describe := c.rules.describer(user)
	search := endSearch{rules: c.rules, query: q, known: map[endKey]api.AccessEnd{}, began: time.Now()}

	for _, e := range c.entries {
		var ends []api.AccessEnd
		for _, r := range e.replicas {
			if e.ambiguous || !c.selects(q.Service, e, r) {
				continue
			}

			if service, listed := describe(r); listed {
				ends = search.endsOf(r, r.input(user), service.AccountNames(), r.member == c.Self())
				if len(e.replicas) == 1 && r.member == c.Self() {
					q.spareUnused(r, ends)
				}
				allowed = true
				break
			}
			if search.awaitsExtension(r, r.input(user)) {
				ends = []api.AccessEnd{{At: q.Now, Extendable: true}}
			}
		}

		for _, end := range ends {
			end.Service = cmp.Or(q.Service, e.name)
			end.At = end.At.UTC()
			end.Left = api.Seconds(end.At.Sub(q.Now))
			list = append(list, end)
		}
	}

	slices.SortStableFunc(list, func(a, b api.AccessEnd) int { return a.At.Compare(b.At) })
	return list, allowed
}

// GrantEnd returns the value of api.BrowserStatus.Grant for the web application of a query. It needs neither Engine nor
// InUse.
func (c *Catalog) GrantEnd(q EndsQuery) *api.AccessEnd {
	if len(q.Grants) == 0 {
		return nil
	}
	user := authz.Input{Session: &q.Session, Source: q.Source, Now: q.Now, Grants: &q.Grants}

	for _, e := range c.entries {
		for _, r := range e.replicas {
			if e.ambiguous || !c.selects(q.Service, e, r) {
				continue
			}
			program, _, known := c.rules.programsOf(r.Service)
			if !known {
				continue
			}

			if g, found := program.NextEndForRequests(r.input(user), q.Limit); found {
				return &api.AccessEnd{Service: q.Service, Grant: g.Name, At: g.Until.UTC(),
					Left: api.Seconds(g.Until.Sub(q.Now))}
			}
		}
	}
	return nil
}

// spareUnused corrects the ends of a service whose connections are all at this node: an unused account cuts none.
func (q EndsQuery) spareUnused(r replica, ends []api.AccessEnd) {
	for i, end := range ends {
		if end.AllConnections && q.InUse != nil {
			ends[i].AllConnections = q.InUse(q.Session, r.nameAtNode(), end.Account)
		}
	}
}

// nameAtNode returns the service's name in its connections.
func (r replica) nameAtNode() string {
	if r.connector != nil {
		return api.ServiceAt(r.Name, r.connector.Name)
	}
	return r.Name
}

// selects reports whether a name can mean a replica. The empty name means all.
func (c *Catalog) selects(name string, e entry, r replica) bool {
	if name == "" || name == e.name {
		return true
	}

	plain, node := api.SplitService(name)
	if r.connector != nil || plain != r.Name {
		return false
	}
	return strings.EqualFold(cmp.Or(node, c.Self().Name), r.member.Name)
}

// endSearch finds the ends for one query.
type endSearch struct {
	rules rules
	query EndsQuery
	known map[endKey]api.AccessEnd
	began time.Time
}

// endKey is a rule with those inputs that differ between services, if it may read them.
type endKey struct {
	ruleKey
	service, node, connector string
}

func endKeyOf(rule ruleKey, in authz.Input) endKey {
	key := endKey{ruleKey: rule}
	if strings.Contains(rule.allow, "service") {
		key.service = in.Service
	}
	if strings.Contains(rule.allow, "node") {
		key.node = in.Node
	}
	if in.Connector != nil && strings.Contains(rule.allow, "connector") {
		key.connector = in.Connector.Name
	}
	return key
}

// endsOf returns the end of a service, and those of its accounts that come earlier.
func (s *endSearch) endsOf(r replica, in authz.Input, accounts []string, here bool) (list []api.AccessEnd) {
	whole := s.endOfRule(keyOf(r.Service), in)
	if here {
		if at := s.query.Engine(s.query.Session, r.nameAtNode()); s.endsBefore(at, whole) {
			whole = api.AccessEnd{At: at}
		}
	}
	if !whole.At.IsZero() {
		list = append(list, whole)
	}

	for _, account := range r.AccountRules {
		if !slices.Contains(accounts, account.Name) {
			if s.allowsExtended(ruleKey{allow: account.Allow}, in) {
				list = append(list, api.AccessEnd{Account: account.Name, At: in.Now, Extendable: true})
			}
			continue
		}
		if end := s.endOfRule(ruleKey{allow: account.Allow}, in); s.endsBefore(end.At, whole) {
			end.Account = account.Name
			end.AllConnections = r.Protocol == config.ProtocolSSH
			list = append(list, end)
		}
	}
	return list
}

// awaitsExtension reports whether an extension of the session would give a service that the rules refuse now.
func (s *endSearch) awaitsExtension(r replica, in authz.Input) bool {
	allows := func(rule ruleKey) bool { return s.allowsExtended(rule, in) || s.rules.allow(rule, in) }
	allowsAccount := func(a authz.AccountRule) bool { return allows(ruleKey{allow: a.Allow}) }

	if !r.mayRead("now") || time.Since(s.began) > endsBudget {
		return false
	}
	return allows(keyOf(r.Service)) && (len(r.AccountRules) == 0 || slices.ContainsFunc(r.AccountRules, allowsAccount))
}

func (s *endSearch) allowsExtended(rule ruleKey, in authz.Input) bool {
	program, err := s.rules[rule]()
	return err == nil && time.Since(s.began) < endsBudget && program.AllowsExtended(in, in.Now)
}

// endsBefore reports whether a time is set, and comes before another end and the limit.
func (s *endSearch) endsBefore(at time.Time, other api.AccessEnd) bool {
	return !at.IsZero() && at.Before(cmp.Or(other.At, s.query.Limit))
}

// endOfRule returns At, Extendable and Grant. At is zero if the rule holds up to the limit.
func (s *endSearch) endOfRule(rule ruleKey, in authz.Input) api.AccessEnd {
	key := endKeyOf(rule, in)
	end, known := s.known[key]
	program, err := s.rules[rule]()
	if known || err != nil || time.Since(s.began) > endsBudget {
		return end
	}

	end.At = program.AllowsUntil(in, s.query.Limit)
	end.Extendable = !end.At.IsZero() && program.AllowsExtended(in, end.At)
	end.Grant = in.GrantEndingAt(end.At)
	s.known[key] = end
	return end
}
