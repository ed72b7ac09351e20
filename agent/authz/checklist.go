// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// Conditions returns the conditions behind a decision, in the order in which they are checked. It asks no engine. The
// session may have ended; d is then the zero value.
func (t *Trial) Conditions(s session.Session, source netip.Addr, d Decision) (list []api.Condition) {
	policy, from := t.from(source, AssumedSources[0])
	r, in := policy.rules.find(&s, t.service, from)
	in.Request = t.request

	if wanted := policy.rules.rules[servicename.Key(t.service)].connectors; wanted != nil {
		list = append(list, t.connectorCondition(wanted, in.Connector != nil))
	}
	if r.program == nil {
		return list
	}

	allow := r.program.conditions(in)
	allow.Kind = "allow"
	list = append(list, allow)
	list = append(list, requireConditions(r.require, in)...)

	hasEngine := policy.engines.Has(t.service)
	if len(r.accounts) > 0 {
		return append(list, accountsCondition(r.accounts, in, hasEngine, d.answers))
	}
	if hasEngine {
		list = append(list, engineCondition(d.answers[""]))
	}
	return list
}

func (t *Trial) connectorCondition(wanted map[string]string, holds bool) api.Condition {
	name := servicename.Host(t.service)
	c := api.Condition{Kind: "connector", Result: resultOf(holds), Text: "this node has a record of connector " + name}
	if len(wanted) > 0 {
		c.Text += " with labels " + dialout.Labels(wanted).String()
	}

	if labels, known := t.live.Agent.Labels(name); known {
		c.Values = []api.ConditionValue{{Name: "connector.labels", Value: shorten(dialout.Labels(labels).String())}}
	}
	return c
}

func requireConditions(r session.Requirement, in Input) (list []api.Condition) {
	user := in.Session.Identity
	add := func(part session.Requirement, text, name, value string) {
		if !part.Empty() {
			list = append(list, api.Condition{Kind: "require", Text: text, Result: resultOf(part.Missing(user, in.Now) == ""),
				Values: []api.ConditionValue{{Name: name, Value: shorten(value)}}})
		}
	}

	authenticated := "(not reported)"
	if !user.AuthTime.IsZero() {
		authenticated = fmt.Sprintf("timestamp(%q)", user.AuthTime.UTC().Format(time.RFC3339))
	}
	add(session.Requirement{ACR: r.ACR}, "acr is one of "+strings.Join(r.ACR, ", "), "identity.acr",
		fmt.Sprintf("%q", user.ACR))
	add(session.Requirement{AMR: r.AMR}, "amr includes "+
		strings.Join(r.AMR, ", "), "identity.amr", fmt.Sprintf("%q", user.AMR))
	add(session.Requirement{MaxAge: r.MaxAge}, "the sign-in is at most "+r.MaxAge.String()+" old", "identity.auth_time",
		authenticated)
	return list
}

func accountsCondition(accounts []accountRule, in Input, hasEngine bool, answers map[string]opa.Result) api.Condition {
	all := api.Condition{Kind: "accounts", Text: "an account", Needs: api.NeedsAny}
	rules := map[*Program]api.Condition{} // many accounts can share one

	for _, account := range accounts {
		if _, known := rules[account.program]; !known {
			rules[account.program] = account.program.conditions(in)
		}

		c := api.Condition{Kind: "account", Text: account.name, Needs: api.NeedsAll,
			Parts: []api.Condition{rules[account.program]}}
		if hasEngine && !c.Parts[0].Fails() {
			c.Parts = append(c.Parts, engineCondition(answers[account.name]))
		}
		c.Result = combine(c.Parts, api.ConditionFalse, api.ConditionTrue)
		all.Parts = append(all.Parts, c)
	}

	all.Result = combine(all.Parts, api.ConditionTrue, api.ConditionFalse)
	return all
}

// combine returns decisive if a part has that result, unknown if a part has that, and else otherwise.
func combine(parts []api.Condition, decisive, otherwise string) string {
	for _, part := range parts {
		switch {
		case part.Result == api.ConditionUnknown:
			otherwise = api.ConditionUnknown
		case resultOf(!part.Fails()) == decisive:
			return decisive
		}
	}
	return otherwise
}

func engineCondition(answer opa.Result) api.Condition {
	c := api.Condition{Kind: "engine", Text: "the policy engine allows it", Result: resultOf(answer.Err == nil)}
	switch answer.Outcome {
	case "":
		c.Result = api.ConditionUnknown
		c.Detail = "it wasn't queried"
	case outcomeInterrupted:
		c.Result = api.ConditionUnknown
		c.Detail = "it hasn't responded yet"
	case outcomeAssumed:
		c.Result = api.ConditionUnknown
		c.Detail = "for an assumed address: " + Why(answer.Err)
	case opa.OutcomeAllowed:
	case opa.OutcomeDenied:
		c.Detail = Why(answer.Err)
	default:
		c.Result = api.ConditionError
		c.Detail = Why(answer.Err)
	}

	if answer.Decision != "" {
		c.Values = []api.ConditionValue{{Name: "decision_id", Value: answer.Decision}}
	}
	return c
}

func resultOf(holds bool) string {
	if holds {
		return api.ConditionTrue
	}
	return api.ConditionFalse
}
