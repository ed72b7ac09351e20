// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
	"github.com/curfew-proxy/curfew/internal/session"
)

// To check a session again can end it: without a refresh token, nobody can ask the provider. Such a session therefore
// only ends if the change can take access away, which groupuses.go decides.

// signedIn has the identities of live sessions, by each of their names in folded form.
type signedIn map[string][]*session.Identity

func (p *Provisioner) signedIn() signedIn {
	index := signedIn{}
	if p.cfg.Table == nil {
		return index
	}
	where := func(s session.Session, _ []*session.Connection) bool { return s.Identity.Issuer == p.Issuer }
	for _, e := range p.cfg.Table.Select(session.Selector{Where: where}, false) {
		i := e.Session.Identity
		for _, name := range []string{i.Subject, i.Email, i.UserName, i.UPN} {
			if name != "" {
				key := session.IndexName(name)
				index[key] = append(index[key], &i)
			}
		}
	}
	return index
}

// of returns the identities of a user's sessions. It can return one twice.
func (s signedIn) of(t targets) (list []*session.Identity) {
	for _, value := range slices.Concat(t.names, t.subjects) {
		list = append(list, s[session.IndexName(value)]...)
	}
	return slices.DeleteFunc(list, func(i *session.Identity) bool { return !t.include(*i) })
}

// membersOf returns the targets of the users with some IDs. Other members are groups, or belong to another service.
func (p *Provisioner) membersOf(ids []string, live signedIn) (list []targets) {
	for _, id := range ids {
		if r, err := p.lookUp(p.key(directory.User, id)); err == nil {
			list = append(list, p.liveTargets(&r, live))
		}
	}
	return list
}

// membersChanged checks the sessions again that a change of a group's members affects.
func (p *Provisioner) membersChanged(ctx context.Context, g *directory.Record, c *groupChange) error {
	live := p.signedIn()
	added := p.membersOf(c.added, live)
	removed := p.membersOf(c.removed, live)
	if c.removesOthers {
		removed = append(removed, live.otherMembers(namesOf(g), added))
	}

	// If the request runs out of time, the removals of signed-in members have come first.
	checks := slices.Concat(p.leavers(g, removed, live), p.newcomers(ctx, g, added, live))
	n, checked, err := p.reconsider(ctx, checks, live)
	switch {
	case err != nil:
		return err
	case checked:
		p.done(Reconsidered, "group changed", g, n)
	default:
		p.done(Ignored, "group changed", g, 0)
	}
	return nil
}

// check is a user whose sessions are checked again.
type check struct {
	targets
	harmless bool // see session.Recheck
}

// leavers returns the checks for a group's removed members. Even an unused group can be nested in one that matters, so
// the provider is always asked where that is possible.
func (p *Provisioner) leavers(g *directory.Record, removed []targets, live signedIn) (list []check) {
	left := namesOf(g)
	isUsed := p.usedGroups()
	mayLoseAccess := func(i *session.Identity) bool { return p.mayLoseAccess(i, left, isUsed) }

	for _, t := range removed {
		// Without a session here, the user may have just signed in at another node, with any groups.
		sessions := live.of(t)
		list = append(list, check{t, len(sessions) > 0 && !slices.ContainsFunc(sessions, mayLoseAccess)})
	}
	return list
}

// newcomers returns the checks for those of a group's added members for whom the addition can change a decision.
func (p *Provisioner) newcomers(ctx context.Context, g *directory.Record, added []targets, live signedIn) (list []check) {
	lacks := func(i *session.Identity) bool {
		return !i.HasGroup(g.Name) && (g.ExternalID == "" || !i.HasGroup(g.ExternalID))
	}
	added = slices.DeleteFunc(slices.Clone(added), func(t targets) bool {
		sessions := live.of(t)
		return len(sessions) > 0 && !slices.ContainsFunc(sessions, lacks)
	})
	if len(added) == 0 {
		return nil
	}

	excludes := p.excludes(ctx, namesOf(g))
	if excludes || p.admits(namesOf(g)) {
		for _, t := range added {
			list = append(list, check{t, !excludes})
		}
	}
	return list
}

// otherMembers returns the people whose sessions have a group, but for some users.
func (s signedIn) otherMembers(group groupNames, except []targets) (t targets) {
	seen := map[string]bool{}
	for _, user := range except {
		for _, i := range s.of(user) {
			seen[i.Subject] = true
		}
	}
	for _, list := range s {
		for _, i := range list {
			if !seen[i.Subject] && slices.ContainsFunc(i.Groups, group.include) {
				seen[i.Subject], t.subjects = true, append(t.subjects, i.Subject)
			}
		}
	}
	return t
}

// groupsOfUserChanged checks the sessions of a user again, if a change of the attribute groups calls for it.
func (p *Provisioner) groupsOfUserChanged(ctx context.Context, r *directory.Record, c *userChange) error {
	live := p.signedIn()
	user := []targets{p.liveTargets(r, live)}

	var checks []check
	if c.unknownGroups {
		checks = append(checks, check{targets: user[0]})
	}
	for _, id := range slices.Concat(c.joins, c.leaves) {
		g, err := p.lookUp(p.key(directory.Group, id))
		switch {
		case err != nil:
			checks = append(checks, check{targets: user[0]})
		case slices.Contains(c.leaves, id):
			checks = append(checks, p.leavers(&g, user, live)...)
		default:
			checks = append(checks, p.newcomers(ctx, &g, user, live)...)
		}
	}
	if len(checks) == 0 {
		return nil
	}

	n, _, err := p.reconsider(ctx, checks, live)
	if err == nil {
		p.done(Reconsidered, "groups changed", r, n)
	}
	return err
}

// These limit the questions to other nodes about users without a session on this one. They may have just signed in
// there, but each takes a round trip, and most members of a large group aren't signed in.
const (
	maxUnseen  = 1000
	unseenTime = 5 * time.Second
)

// reconsider asks the provider and policy again about the sessions of users, first about those who are signed in.
// checked is false if there was nobody to ask about.
func (p *Provisioner) reconsider(ctx context.Context, users []check, live signedIn) (n int, checked bool, all error) {
	var seen, unseen []check
	for _, t := range users {
		if len(live.of(t.targets)) > 0 {
			seen = append(seen, t)
		} else {
			unseen = append(unseen, t)
		}
	}

	asked := map[session.Recheck]bool{}
	ask := func(t check) {
		for _, m := range p.matchesOf(t.targets, live) {
			who := session.Recheck{Match: m, Harmless: t.harmless}
			if !asked[who] {
				asked[who] = true
				some, err := p.Sessions.Reconsider(ctx, who)
				n += some
				all = cmp.Or(all, err)
			}
		}
	}

	for _, t := range seen {
		ask(t)
	}
	until := time.Now().Add(unseenTime)
	for _, t := range unseen[:min(len(unseen), maxUnseen)] {
		if time.Now().Before(until) {
			ask(t)
		}
	}

	if all != nil {
		all = fmt.Errorf("groups changed: %w", all)
	}
	return n, len(asked) > 0, all
}

// matchesOf names a user by address and by subject, which nodes of all releases understand.
func (p *Provisioner) matchesOf(t targets, live signedIn) (list []session.Match) {
	for _, name := range t.names {
		list = append(list, session.Match{Issuer: p.Issuer, Email: name})
	}
	for _, subject := range t.subjects {
		list = append(list, session.Match{Issuer: p.Issuer, Subject: subject})
	}
	for _, i := range live.of(targets{names: t.names}) {
		if !t.hasName(i.Email) {
			list = append(list, session.Match{Issuer: p.Issuer, Subject: i.Subject})
		}
	}
	return list
}
