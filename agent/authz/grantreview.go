// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"context"
	"errors"
	"slices"

	"github.com/curfew-proxy/curfew/internal/session"
)

// ReviewGrants applies a change of a person's grants to all that is open. When it returns, the connections have their
// new deadlines, and those that are being set up are Stale. It asks no policy engine.
func (a *Authorizer) ReviewGrants(ctx context.Context, holder session.Identity) {
	ofHolder := session.Selector{Issuer: holder.Issuer, Subject: holder.Subject}
	keys := map[session.Key]bool{}
	for _, e := range a.Table.Select(ofHolder, false) {
		a.changes.note(a.Clock.Boot(), e.Session.ID)
		keys[e.Session.Key] = true
	}

	rules := a.rules.Load()
	for of, id := range a.subjectsOf(a.liveConnections(ofHolder), keys) {
		if rules.clockUseOf(of.service).readsGrants {
			a.enforce(ctx, of, id)
		}
	}
}

// rulesForPerson returns the rules with the grants of the session's person. It reads those once for each assessment.
func (x *assessment) rulesForPerson() *Set {
	rules := x.policy.rules
	if !rules.clockUseOf(x.watch.service).readsGrants {
		return rules
	}

	if x.held == nil {
		x.held = new(HeldGrants(x.Table.GrantsOf(&x.session.Identity)))
	}
	return rules.withGrants(*x.held)
}

// revocationBehind returns the reason for a failed check, if it would pass without revocations. Otherwise it returns nil.
func (x *assessment) revocationBehind(check func(*Set) error) error {
	if x.held == nil {
		return nil
	}

	var last *session.End
	unrevoked := slices.Clone(*x.held)
	for i, g := range unrevoked {
		if g.Revoked != nil && (last == nil || g.Revoked.At.After(last.At)) {
			last = g.Revoked
		}
		unrevoked[i].Revoked = nil
	}
	if last == nil || check(x.policy.rules.withGrants(unrevoked).at(x.wall)) != nil {
		return nil
	}

	why := session.Refuse(session.ReasonGrantRevoked, nil)
	if last.Message != "" {
		why.Err = errors.New(last.Message)
	}
	return why
}
