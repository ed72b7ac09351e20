// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

// A grant is a cutoff that ends nothing, and its revocation is a second one with the same ID. So the order in which
// they arrive does not matter, and nodes of earlier releases pass both on.

// LongestGrant limits the length of a TimedGrant.
const LongestGrant = 30 * 24 * time.Hour

// TimedGrant puts a name into the variable "grants" of one person's rules, for a time.
type TimedGrant struct {
	ID      string
	Name    string        // it has no colon
	User    Identity      // with names only
	Given   End           // by whom, why and when
	Until   time.Time     // by the wall clock of this node
	Length  time.Duration // as it was given
	Revoked *End          // or nil

	giver exceptions // the hash of one person; empty for root
}

// HoldsAt reports whether the grant is in force at a time that is not in the past.
func (g *TimedGrant) HoldsAt(at time.Time) bool { return g.Revoked == nil && at.Before(g.Until) }

// GrantsInvolving returns those of some grants that one of some people holds or has given.
func GrantsInvolving(all []TimedGrant, people []Identity) []TimedGrant {
	involved := make(map[exceptions]bool, len(people))
	for _, user := range people {
		involved[exceptionsFor(user)] = true
	}
	return slices.DeleteFunc(slices.Clone(all), func(g TimedGrant) bool {
		return !involved[g.giver] && !involved[exceptionsFor(g.User)]
	})
}

// Cutoff returns what to raise for a grant that begins now, at Given.At. The giver is nil for root.
func (g *TimedGrant) Cutoff(origin Origin, now Instant, giver *Identity) Cutoff {
	r := grantRule{id: g.ID, name: g.Name}
	if giver != nil {
		r.giver = exceptionsFor(*giver)
	}
	return g.cutoff(r, Cutoff{Origin: origin, Before: OriginTime(now), Keep: g.Until.Sub(g.Given.At), End: g.Given})
}

// Revocation returns what to raise to end a grant. It outlasts the grant, also on a node with a wrong clock.
func (g *TimedGrant) Revocation(origin Origin, now Instant, end End) Cutoff {
	keep := max(g.Until.Sub(end.At), 0) + LongestGrant
	return g.cutoff(revocationRule{id: g.ID}, Cutoff{Origin: origin, Before: OriginTime(now), Keep: keep, End: end})
}

func (g *TimedGrant) cutoff(r rule, w Cutoff) Cutoff {
	w.Fresh = FreshFrom(w.End.At) // so older nodes take it without a clock
	return meaning{rule: r, to: userTarget(&g.User), literal: true}.encode(w)
}

// IsGrant reports whether a cutoff gives access. All other kinds take it away, or only note something.
func (w *Cutoff) IsGrant() bool { return is[grantRule](decodeCutoff(*w)) }

type grantRule struct {
	id, name string
	giver    exceptions
}

func (grantRule) check(w *Cutoff) error {
	if w.Keep == 0 || w.Keep > LongestGrant {
		return errors.New("the grant lasts too long")
	}
	return checkDated(w)
}

func (grantRule) ends(*Table, *Cutoff, *Session) bool { return false }

func (grantRule) forgetAt(t *Table, w *Cutoff) Instant { return endRule{}.forgetAt(t, w) }

// revocationRule ends the grant with its ID.
type revocationRule struct{ id string }

func (revocationRule) check(w *Cutoff) error { return checkDated(w) }

func (revocationRule) ends(*Table, *Cutoff, *Session) bool { return false }

func (revocationRule) forgetAt(t *Table, w *Cutoff) Instant { return endRule{}.forgetAt(t, w) }

// grantScope has a person's grants and revocations. No session has this scope: see scopesOf.
func grantScope(issuer, subject string) cutoffScope {
	return cutoffScope{issuer: issuer, subject: subject, grants: true}
}

// GrantsOf returns the grants of a person whose time is not over, also revoked ones, oldest first.
func (t *Table) GrantsOf(user *Identity) []TimedGrant {
	t.mu.Lock()
	list := t.grantsLocked(grantScope(user.Issuer, user.Subject))
	t.mu.Unlock()

	slices.SortFunc(list, compareGrants)
	return list
}

// Grants is GrantsOf for everybody.
func (t *Table) Grants() (list []TimedGrant) {
	for _, user := range t.grantHolders() {
		list = append(list, t.GrantsOf(&user)...)
	}
	slices.SortFunc(list, compareGrants)
	return list
}

// GrantRecords counts the grants and revocations that the table keeps for a person.
func (t *Table) GrantRecords(user *Identity) int {
	t.forgetCutoffs()

	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.cutoffs.byScope[grantScope(user.Issuer, user.Subject)])
}

func compareGrants(a, b TimedGrant) int {
	return cmp.Or(a.Given.At.Compare(b.Given.At), cmp.Compare(a.ID, b.ID))
}

// grantHolders returns the people with a stored grant, each with issuer and subject.
func (t *Table) grantHolders() (list []Identity) {
	t.mu.Lock()
	for w := range t.cutoffs.grants {
		list = append(list, Identity{Issuer: w.to.issuer, Subject: w.to.subject})
	}
	t.mu.Unlock()

	slices.SortFunc(list, comparePeople)
	return slices.CompactFunc(list, equalIdentity)
}

func (t *Table) grantsLocked(scope cutoffScope) (list []TimedGrant) {
	stored := t.cutoffs.byScope[scope]
	if len(stored) == 0 {
		return nil
	}

	user := Identity{Issuer: scope.issuer, Subject: scope.subject}
	if p := t.personLocked(scope.issuer, scope.subject); p != nil {
		user = p.identity()
	}
	wall := t.cfg.Clock.Wall().Round(0)
	now := t.cfg.Clock.Boot()

	places := map[string]int{}
	for _, w := range stored {
		r, isGrant := w.rule.(grantRule)
		if !isGrant {
			continue
		}
		if left := t.grantEndLocked(w).Sub(now); left > 0 {
			places[r.id] = len(list)
			list = append(list,
				TimedGrant{ID: r.id, Name: r.name, User: user, Given: w.End, Until: wall.Add(left), Length: w.Keep,
					giver: r.giver})
		}
	}

	for _, w := range stored {
		r, isRevocation := w.rule.(revocationRule)
		if i, found := places[r.id]; isRevocation && found {
			list[i].Revoked = new(w.End)
		}
	}
	return list
}

// grantEndLocked goes by the cluster's clock. Without that the wall clock decides, but it cannot give more than the
// whole length. ClockSteps count as they do for a session.
func (t *Table) grantEndLocked(w *storedCutoff) Instant {
	end := min(w.rule.forgetAt(t, &w.Cutoff), w.Learned.Add(w.Keep))
	if t.steps == nil {
		return end
	}

	announced := t.instantLocked(w.End.At.Add(w.Keep))
	ifPaused := end.Add(-t.steps.Since(end.Add(-w.Keep)))
	return min(end, max(announced, ifPaused))
}

// grantsChanged calls Observer.GrantsChanged.
func (t *Table) grantsChanged(holders ...Identity) {
	for _, user := range holders {
		t.cfg.Observer.GrantsChanged(user)
	}
}
