// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
)

// explainAhead limits how far an explanation looks for the end of a rule about the time.
const explainAhead = 8 * 24 * time.Hour

// outcomeInterrupted means that a Trial has stopped waiting for an engine before the timeout of that engine.
const outcomeInterrupted = "interrupted"

// outcomeAssumed means that an engine has refused an assumed address. That says nothing about the real one.
const outcomeAssumed = "assumed"

// AssumedSources are the addresses that an engine gets if the real one is not known: a local one and a foreign one.
var AssumedSources = [2]netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("203.0.113.1")}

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
	// Interrupted means that the Trial has ended before the engine has answered. Err then says nothing.
	Interrupted bool
	// NeedsSource means that policy allows some addresses at most, and the address is not known.
	NeedsSource bool
	// AssumedSource means that an engine was asked about AssumedSources.
	AssumedSource bool
	// AssumedRefusal is the engine's refusal of one of those. NeedsSource is then set, and Err is nil.
	AssumedRefusal error
	// NeedsRequest means that each request gets its own answer, and the Trial has no request.
	NeedsRequest bool
	Accounts     []api.AccountAccess
	Limits       []api.AccessLimit // by the rule of the service, and by an engine's answer about no account
	Grants       []api.Grant       // that the connection needs

	answers map[string]opa.Result // by account
}

// Trial returns a Trial with the present policy. Request may be nil. Its questions to engines end when ctx is done.
func (a *Authorizer) Trial(ctx context.Context, service string, request *Request, at time.Time) *Trial {
	t := &Trial{live: a, policy: *a.requests.Load(), service: service, request: request,
		heard: map[session.ID]map[string]opa.Result{}}
	t.policy.rules = t.policy.rules.at(at)
	t.policy.engines = t.policy.engines.Trial(ctx, stoppedClock{a.Clock, at}, func(q opa.Question, result opa.Result) {
		if result.Outcome == opa.OutcomeTimeout && ctx.Err() != nil {
			result = opa.Result{Outcome: outcomeInterrupted}
		}
		t.hear(q, result)
	})
	t.readsSource = sync.OnceValue(func() bool {
		return t.policy.rules.rules[servicename.Key(service)].program.readsSource()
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

// from returns the policy and the address for a source. The zero source stays open for the rules, and an engine
// gets the assumed one.
func (t *Trial) from(source, assumed netip.Addr) (*requestPolicy, netip.AddrPort) {
	policy := t.policy
	if !source.IsValid() {
		policy.rules = new(*policy.rules)
		policy.rules.anySource = true
		source = assumed
	}
	return &policy, netip.AddrPortFrom(source, 0)
}

// Decide asks policy what the proxy asks about a new connection. The zero source means that it is not known.
func (t *Trial) Decide(s session.Session, source netip.Addr) Decision {
	d := t.decide(s, source, AssumedSources[0])
	if source.IsValid() || len(d.answers) == 0 {
		return d
	}

	d.AssumedSource = true
	if d.Err == nil {
		d.narrow(t.decide(s, source, AssumedSources[1]))
	}

	refused := false
	for account, answer := range d.answers {
		if answer.Outcome == opa.OutcomeDenied || answer.Outcome == opa.OutcomeUndefined {
			refused = true
			answer.Outcome = outcomeAssumed
			d.answers[account] = answer
		}
	}
	if refused && d.Err != nil {
		d.NeedsSource = true
		d.AssumedRefusal = d.Err
		d.Err = nil
	}
	return d
}

// narrow leaves only what another decision allows, too.
func (d *Decision) narrow(other Decision) {
	d.Err = other.Err
	d.Interrupted = d.Interrupted || other.Interrupted
	for account, answer := range other.answers {
		if answer.Outcome != opa.OutcomeAllowed {
			d.answers[account] = answer
		}
	}

	hadAccounts := len(d.Accounts) > 0
	d.Accounts = slices.DeleteFunc(d.Accounts, func(a api.AccountAccess) bool {
		return !slices.ContainsFunc(other.Accounts, func(b api.AccountAccess) bool { return a.Name == b.Name })
	})
	d.NeedsSource = d.NeedsSource || hadAccounts && len(d.Accounts) == 0
}

func (t *Trial) decide(s session.Session, source, assumed netip.Addr) (d Decision) {
	policy, from := t.from(source, assumed)
	b := t.live.shadow(NoAgent{}.SetDeadline)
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

	for _, answer := range d.answers {
		d.Interrupted = d.Interrupted || answer.Outcome == outcomeInterrupted
	}
	if d.Err != nil {
		return d
	}

	undecided := r.program.undecided(in)
	d.NeedsSource = undecided && in.anySource && t.readsSource()
	d.NeedsRequest = t.request == nil && (undecided && r.program.seesRequest || policy.engines.PerRequest(t.service))
	d.Limits = limitsOf(r.program, in, d.answers[""])
	d.addAccounts(r, in, accountsIn(grants))
	d.Grants = api.GrantsInForce(r.grantsBehind(in, accountsIn(grants)), in.Now)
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
		limit := api.AccessLimit{At: end.UTC(), By: api.LimitRule}
		if in.GrantEndingAt(end) != "" {
			limit.By = api.LimitGrant
		}
		list = append(list, limit)
	}
	if !answer.Until.IsZero() {
		list = append(list, api.AccessLimit{At: answer.Until.UTC(), By: api.LimitEngine})
	}
	return list
}

// Why returns the text of a refusal without the codes of its reasons.
func Why(err error) string {
	text := err.Error()
	for _, code := range []session.Reason{session.ReasonOf(err), session.ReasonDenied} {
		text = strings.Replace(text, string(code)+": ", "", 1)
	}
	if closed, ok := errors.AsType[*endtext.ClosedError](err); ok {
		text = strings.Replace(text, closed.Error(), closed.Until("the user has"), 1)
	}
	return shorten(text)
}
