// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"net/netip"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Preview returns an Authorizer for trials of a policy that is not put into use. Call its CloseIdle afterwards.
func (a *Authorizer) Preview(p Policy) (*Authorizer, error) {
	b := a.shadow(NoAgent{}.SetDeadline)
	use, err := b.Prepare(p)
	if err != nil {
		return nil, err
	}

	use()
	return b, nil
}

// Access is Decide in short. It returns api.AccessAllowed or api.AccessUnknown for each account that is not refused,
// and under "" for the service itself. Decided is false if the Trial has ended before the engine has answered.
func (t *Trial) Access(s session.Session, source netip.Addr) (answers map[string]string, decided bool) {
	d := t.Decide(s, source)
	if d.Err != nil || d.Interrupted {
		return nil, !d.Interrupted
	}

	answers = map[string]string{"": api.AccessUnknown}
	policy, from := t.from(source, AssumedSources[0])
	for _, account := range policy.rules.accounts(s, t.service, from) {
		heard, asked := d.answers[account]
		if !asked || heard.Outcome == opa.OutcomeAllowed || heard.Outcome == outcomeAssumed {
			answers[account] = api.AccessUnknown
		}
	}

	if !d.NeedsSource && !d.NeedsRequest {
		answers[""] = api.AccessAllowed
		for _, account := range d.Accounts {
			answers[account.Name] = api.AccessAllowed
		}
	}
	return answers, true
}

// Rights is like Trial.Access, for the values of api.AccessChange.Right.
func (a *Authorizer) Rights(s session.Session, source netip.Addr) (answers map[string]string, decided bool) {
	in := a.adminInput(&s, netip.AddrPortFrom(source, 0))
	in.anySource = !source.IsValid()
	all := a.admins.Load()

	answers = map[string]string{}
	for kind, rules := range map[string][]adminRule{"role": all.roles, "give": all.give, "take": all.take} {
		for _, name := range rolesOf(rules, in) {
			answers[kind+" "+name] = api.AccessUnknown
		}

		certain := slices.DeleteFunc(slices.Clone(rules), func(r adminRule) bool { return r.program.undecided(in) })
		for _, name := range rolesOf(certain, in) {
			answers[kind+" "+name] = api.AccessAllowed
		}
	}
	return answers, true
}

// RulesOfRights returns the expressions behind each key of Authorizer.Rights.
func (p Policy) RulesOfRights() map[string][]string {
	byRight := map[string][]string{}
	for kind, rules := range map[string][]AdminRule{"role": p.Admins, "give": p.Givers, "take": p.Takers} {
		for _, r := range rules {
			for _, name := range r.Roles {
				byRight[kind+" "+name] = append(byRight[kind+" "+name], r.Allow)
			}
		}
	}
	return byRight
}
