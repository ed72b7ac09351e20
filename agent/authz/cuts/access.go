// SPDX-License-Identifier: Apache-2.0

package cuts

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"reflect"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Limits of a comparison.
const (
	maxPeople      = 100    // in one api.AccessChange
	maxPeopleInAll = 10_000 // beyond it, each has only fewPeople
	fewPeople      = 3
	peopleAtOnce   = 4 // with 8 accounts at a time each, they fit into an engine's room for requests
)

// person is somebody with a live session.
type person struct {
	api.AffectedPerson
	before, after []*session.Entry // their sessions
}

// CompareAccess says who would gain and lose each service, and changes nothing. Old is the policy in use, and
// connectors has the names of all that this node knows.
func CompareAccess(ctx context.Context, c Config, old authz.Policy, connectors []string) (*api.AccessChanges, error) {
	ctx, cancel := context.WithTimeout(ctx, trialPatience)
	defer cancel()

	next, err := c.Authorizer.Preview(c.Policy)
	if err != nil {
		return nil, err
	}
	defer next.CloseIdle()

	people := c.signedIn()
	now := c.Authorizer.Clock.Wall()
	affectsAll := len(c.Orphans) > 0 || !reflect.DeepEqual(sharedPart(old), sharedPart(c.Policy))

	rights, complete := c.compareRights(ctx, people, old, next)
	result := &api.AccessChanges{SignedIn: len(people), List: rights}
	if !complete {
		result.Unchecked = []string{"(rights)"}
	}

	named := 0
	for _, service := range servicesOf(old, c.Policy, connectors) {
		rulesDiffer := !reflect.DeepEqual(partFor(service, old), partFor(service, c.Policy))
		if !rulesDiffer && !affectsAll {
			continue
		}

		changes, complete := comparePeople(ctx, people,
			c.Authorizer.Trial(ctx, service, nil, now).Access, next.Trial(ctx, service, nil, now).Access)
		if !complete {
			result.Unchecked = append(result.Unchecked, service)
		}

		for _, change := range changes {
			change.Service = service
			if named >= maxPeopleInAll {
				change.People = change.People[:min(change.Count, fewPeople)]
			}

			switch {
			case change.Before == change.After && !rulesDiffer:
			case len(result.List) >= maxListed:
				result.Omitted++
			default:
				result.List = append(result.List, change)
				named += len(change.People)
			}
		}
	}
	return result, nil
}

// sharedPart returns the part of a policy that can matter to each service.
func sharedPart(p authz.Policy) authz.Policy {
	p.Rules = nil
	p.Web = nil
	p.Engines = nil
	p.Admins = nil
	p.Givers = nil
	p.Takers = nil
	return p
}

// partFor returns the part of a policy that is about one service, for comparing.
func partFor(service string, p authz.Policy) []any {
	key := servicename.Key(service)
	part := []any{p.Rules[key], p.Web[key]}
	if i := slices.IndexFunc(p.Engines, func(e opa.Config) bool { return e.Service == key }); i >= 0 {
		part = append(part, p.Engines[i])
	}
	return part
}

// servicesOf returns the services of two policies. Those of connectors come last, because they can use up the time.
func servicesOf(a, b authz.Policy, connectors []string) []string {
	rules := map[string]authz.Rule{}
	maps.Copy(rules, a.Rules)
	maps.Copy(rules, b.Rules)

	var own, ofConnectors []string
	for key, rule := range rules {
		if rule.Connectors == nil {
			own = append(own, key)
			continue
		}
		for _, connector := range connectors {
			ofConnectors = append(ofConnectors, servicename.Plain(key)+"."+connector)
		}
	}

	slices.Sort(own)
	slices.Sort(ofConnectors)
	return append(own, slices.Compact(ofConnectors)...)
}

// signedIn returns the people with a live session, by name.
func (c *Config) signedIn() []*person {
	ends := c.orphanSet()
	people := map[[2]string]*person{}
	for _, e := range c.Table.Select(session.Selector{All: true}, false) {
		if e.Session.Method == session.MethodDrill {
			continue
		}

		user := &e.Session.Identity
		id := [2]string{user.Issuer, user.Subject}
		p := cmp.Or(people[id], &person{})
		people[id] = p

		p.AffectedPerson = api.AffectedPerson{User: user.Label(), Issuer: user.Issuer, Subject: user.Subject}
		p.before = append(p.before, &e)
		if !ends[e.Session.ID] {
			p.after = append(p.after, &e)
		}
	}

	return slices.SortedFunc(maps.Values(people), func(a, b *person) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Issuer, b.Issuer), cmp.Compare(a.Subject, b.Subject))
	})
}

// accessFunc is authz.Trial.Access or authz.Authorizer.Rights.
type accessFunc func(session.Session, netip.Addr) (answers map[string]string, decided bool)

// comparePeople groups the people whose answers differ or may differ. Complete is false if ctx has ended that early.
func comparePeople(ctx context.Context, people []*person, old, next accessFunc) (_ []api.AccessChange, complete bool) {
	answers := make([]struct{ before, after map[string]string }, len(people))
	var group errgroup.Group
	group.SetLimit(peopleAtOnce)
	for i := 0; i < len(people) && ctx.Err() == nil; i++ {
		group.Go(func() error {
			answers[i].before = bestAccess(ctx, old, people[i].before)
			answers[i].after = bestAccess(ctx, next, people[i].after)
			return nil
		})
	}
	_ = group.Wait() // no function returns an error

	complete = true
	changes := map[[3]string]api.AccessChange{}
	for i, a := range answers {
		if a.before == nil || a.after == nil {
			complete = false
			continue
		}

		accounts := maps.Clone(a.before)
		maps.Copy(accounts, a.after)
		for account := range accounts {
			before := cmp.Or(a.before[account], api.AccessRefused)
			after := cmp.Or(a.after[account], api.AccessRefused)
			if before == api.AccessAllowed && after == api.AccessAllowed {
				continue
			}

			key := [3]string{account, before, after}
			change, known := changes[key]
			if !known {
				change = api.AccessChange{Account: account, Before: before, After: after}
			}
			change.Count++
			if change.Count <= maxPeople {
				change.People = append(change.People, people[i].AffectedPerson)
			}
			changes[key] = change
		}
	}

	return slices.SortedFunc(maps.Values(changes), func(a, b api.AccessChange) int {
		return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.Before, b.Before), cmp.Compare(a.After, b.After))
	}), complete
}

// bestAccess asks about all sessions of a person. It returns nil if ctx is done first.
func bestAccess(ctx context.Context, access accessFunc, sessions []*session.Entry) map[string]string {
	best := map[string]string{}
	for _, e := range sessions {
		answers, decided := access(e.Session, sourceOf(e))
		if !decided || ctx.Err() != nil {
			return nil
		}

		for account, answer := range answers {
			if best[account] != api.AccessAllowed {
				best[account] = answer
			}
		}
	}
	return best
}

// sourceOf returns the address of a session's newest connection, its bound address, or the zero value.
func sourceOf(e *session.Entry) netip.Addr {
	switch {
	case len(e.Conns) > 0:
		newest := slices.MaxFunc(e.Conns, func(a, b *session.Connection) int { return a.Opened.Compare(b.Opened) })
		return newest.Source.Addr()
	case len(e.Session.BindAddrs) > 0:
		return e.Session.BindAddrs[0]
	}
	return netip.Addr{}
}
