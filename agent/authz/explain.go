// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/dialout"
	"github.com/curfew-proxy/curfew/internal/servicename"
)

// explainAhead limits how far an explanation looks for the end of a rule about the time.
const explainAhead = 8 * 24 * time.Hour

// noSource is the address that an engine gets if the real one is not known.
var noSource = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// Trial decides about connections to one service at one time, and changes nothing. It is safe for concurrent use, but
// must decide about each session only once.
type Trial struct {
	live    *Authorizer
	policy  requestPolicy
	service string
	request *Request

	readsSource func() bool // the rule of the service does

	mu    sync.Mutex
	heard map[session.ID]map[string]opa.Result // by account
}

// Decision is the result of a Trial for one session.
type Decision struct {
	Err error // as from Authorize, Grants or BeginRequest
	// NeedsSource means that the rules allow some addresses at most, and the address is not known.
	NeedsSource bool
	// NeedsRequest means that each request gets its own answer, and the Trial has no request.
	NeedsRequest bool
	Accounts     []api.AccountAccess
	Limits       []api.AccessLimit // by the rule of the service, and by an engine's answer about no account

	answers map[string]opa.Result // by account
}

// Trial returns a Trial with the present policy. Request may be nil. Its questions to engines end when ctx is done.
func (a *Authorizer) Trial(ctx context.Context, service string, request *Request, at time.Time) *Trial {
	t := &Trial{live: a, policy: *a.requests.Load(), service: service, request: request,
		heard: map[session.ID]map[string]opa.Result{}}
	t.policy.rules = t.policy.rules.at(at)
	t.policy.engines = t.policy.engines.Trial(ctx, stoppedClock{a.Clock, at}, t.hear)
	t.readsSource = sync.OnceValue(func() bool {
		return t.policy.rules.rules[servicename.Plain(service)].program.readsSource()
	})
	return t
}

// hear keeps the answers about the sessions that Decide is busy with. An engine is also asked about a person's others.
func (t *Trial) hear(q opa.Question, result opa.Result) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if answers := t.heard[q.Session.ID]; answers != nil {
		answers[q.Account] = result
	}
}

// listen collects the answers of the engine about a session, until the caller calls stop.
func (t *Trial) listen(id session.ID) (stop func() map[string]opa.Result) {
	t.mu.Lock()
	defer t.mu.Unlock()

	answers := map[string]opa.Result{}
	t.heard[id] = answers
	return func() map[string]opa.Result {
		t.mu.Lock()
		defer t.mu.Unlock()

		delete(t.heard, id)
		return answers
	}
}

// from returns the policy and the address for a source, which may be the zero value.
func (t *Trial) from(source netip.Addr) (*requestPolicy, netip.AddrPort) {
	policy := t.policy
	if !source.IsValid() {
		policy.rules = new(*policy.rules)
		policy.rules.anySource = true
		source = noSource
	}
	return &policy, netip.AddrPortFrom(source, 0)
}

// Decide asks policy what the proxy asks about a new connection. The zero source means that it is not known.
func (t *Trial) Decide(s session.Session, source netip.Addr) (d Decision) {
	policy, from := t.from(source)
	b := t.live.shadow(nil)
	b.decideBy(policy)
	r, in := policy.rules.find(&s, t.service, from)
	in.Request = t.request

	var grants []session.Grant
	stop := t.listen(s.ID)
	if len(r.accounts) > 0 {
		grants, _, d.Err = b.Grants(s, t.service, from)
	} else {
		_, d.Err = b.Authorize(s, t.service, from)
	}
	if d.Err == nil && t.request != nil {
		d.Err = b.BeginRequest(&OpenRequest{Request: *t.request, Key: s.Key, Service: t.service, Source: from})
	}
	d.answers = stop()
	if d.Err != nil {
		return d
	}

	undecided := r.program.undecided(in)
	d.NeedsSource = undecided && in.anySource && t.readsSource()
	d.NeedsRequest = t.request == nil && (undecided && r.program.seesRequest || policy.engines.PerRequest(t.service))
	d.Limits = limitsOf(r.program, in, d.answers[""])
	d.addAccounts(r, in, accountsIn(grants))
	return d
}

func (d *Decision) addAccounts(r rule, in Input, granted []string) {
	certain := len(granted) == 0
	for _, account := range r.accounts {
		if !slices.Contains(granted, account.name) {
			continue
		}

		access := api.AccountAccess{Name: account.name}
		for _, limit := range limitsOf(account.program, in, d.answers[account.name]) {
			if access.Limit == nil || limit.At.Before(access.Limit.At) {
				access.Limit = &limit
			}
		}
		if !account.program.undecided(in) {
			certain = true
			d.Accounts = append(d.Accounts, access)
		}
	}
	d.NeedsSource = d.NeedsSource || !certain
}

// limitsOf returns when a rule turns false, and when the permission of an engine ends.
func limitsOf(p *Program, in Input, answer opa.Result) (list []api.AccessLimit) {
	horizon := in.Now.Add(explainAhead)
	if deadline := in.Session.Deadline; deadline.After(in.Now) && deadline.Before(horizon) {
		horizon = deadline
	}

	if end := p.AllowsUntil(in, horizon); !end.IsZero() {
		list = append(list, api.AccessLimit{At: end.UTC(), By: api.LimitRule})
	}
	if !answer.Until.IsZero() {
		list = append(list, api.AccessLimit{At: answer.Until.UTC(), By: api.LimitEngine})
	}
	return list
}

// Conditions returns the conditions behind a decision, in the order in which they are checked. It asks no engine. The
// session may have ended; d is then the zero value.
func (t *Trial) Conditions(s session.Session, source netip.Addr, d Decision) (list []api.Condition) {
	policy, from := t.from(source)
	r, in := policy.rules.find(&s, t.service, from)
	in.Request = t.request

	if wanted := policy.rules.rules[servicename.Plain(t.service)].connectors; wanted != nil {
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
	c := api.Condition{Kind: "connector", Result: resultOf(holds), Text: "this node knows the connector " + name}
	if len(wanted) > 0 {
		c.Text += ", with the labels " + dialout.Labels(wanted).String()
	}

	if t.live.Labels == nil {
		return c
	}
	if labels, known := t.live.Labels(name); known {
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
	add(session.Requirement{AMR: r.AMR}, "amr has "+strings.Join(r.AMR, ", "), "identity.amr", fmt.Sprintf("%q", user.AMR))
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
		c.Detail = "it was not asked"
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

// Why returns the text of a refusal without the codes of its reasons.
func Why(err error) string {
	text := err.Error()
	for _, code := range []session.Reason{session.ReasonOf(err), session.ReasonDenied} {
		text = strings.Replace(text, string(code)+": ", "", 1)
	}
	return shorten(text)
}
