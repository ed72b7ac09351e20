// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"context"
	"net/netip"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/internal/session"
)

// questionsAtOnce limits the questions of one inquiry, so that the engine has room for others.
const questionsAtOnce = 16

// inquiry asks the engine about all that a subject has open. It sends each question once.
type inquiry struct {
	*Authorizer
	round   *opa.Round
	of      subject
	why     occasion
	results sync.Map // a func() opa.Result for each questionKey
}

// questionKey has what can differ between the questions of an inquiry.
type questionKey struct {
	session session.ID
	source  netip.Addr
	account string
	request opa.Request
}

// beginTurn reports whether it is time to ask the engine about a subject. If so, the caller must call askAgain.
func (a *Authorizer) beginTurn(of subject) bool {
	w := a.watches.find(of)
	if w == nil {
		return false
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.asking || w.askAt == 0 || a.Clock.Boot() < w.askAt {
		return false
	}

	w.asking = true
	w.askAt = 0
	return true
}

// askAgain asks the engine about the connections and requests of a subject, and applies the answers.
func (a *Authorizer) askAgain(ctx context.Context, round *opa.Round, of subject, why occasion) {
	x := a.assess(of, session.ID{})
	conns, requests := x.listOpen()
	x.watch.mu.Unlock()
	conns = slices.DeleteFunc(conns, func(c *session.Connection) bool { return c.Cause() != "" })

	in := &inquiry{Authorizer: a, round: round, of: of, why: why}
	in.renewAll(ctx, x.questionsAbout(conns, requests))
	for _, c := range conns {
		if err := in.askAboutConnection(ctx, liveConnection{x.session, c}); err != nil && ctx.Err() == nil {
			a.disallow(ctx, c, err)
		}
	}

	if why == onSchedule {
		x.watch.mu.Lock()
		x.watch.asking = false
		x.watch.mu.Unlock()
	}
	if ctx.Err() == nil {
		a.enforce(ctx, of, session.ID{})
	}
}

// questionsAbout returns the questions behind the permits of connections and requests. It needs no lock.
func (x *assessment) questionsAbout(conns []*session.Connection, requests []*OpenRequest) map[permitKey]opa.Question {
	all := map[permitKey]opa.Question{}
	for _, c := range conns {
		for _, key := range permitsOf(x.policy.engines, c) {
			all[key] = opa.Question{Session: x.session, Service: c.Service, Source: c.Source, Account: key.account}
		}
	}
	for _, r := range requests {
		if q, err := x.policy.question(r, x.session); err == nil && q.Request != nil {
			all[permitKey{request: r}] = q
		}
	}
	return all
}

// renewAll asks questions side by side, because all answers may be needed before one end.
func (in *inquiry) renewAll(ctx context.Context, questions map[permitKey]opa.Question) {
	var group errgroup.Group
	group.SetLimit(questionsAtOnce)
	for key, q := range questions {
		group.Go(func() error { return in.renew(ctx, key, q) })
	}
	_ = group.Wait() // the permits have the refusals
}

// askAboutConnection asks about each account of a connection, or about the connection if it has none. An account that
// only the engine shows to be lost for another session is held against the rules, too. The error says why the
// connection must end.
func (in *inquiry) askAboutConnection(ctx context.Context, c liveConnection) error {
	rules := in.rules.Load()
	held := in.heldBy(c, func(service string, other certificate) bool {
		s, err := in.Table.ByKey(other.key)
		if err != nil {
			return false // as in lostByRules
		}

		outcome := in.decide(ctx, other.question(s, service)).Outcome
		return outcome == opa.OutcomeDenied || outcome == opa.OutcomeUndefined || in.lostByRules(rules, service, other)
	})

	q := opa.Question{Session: c.session, Service: c.Service, Source: c.Source}
	if len(held) == 0 {
		return in.renew(ctx, permitKeyOf(q), q)
	}
	if err := checkHeld(held, rules.accounts(c.session, c.Service, c.Source)); err != nil {
		return noLonger(err)
	}
	for _, q.Account = range held {
		if err := in.renew(ctx, permitKeyOf(q), q); err != nil {
			return err
		}
	}
	return nil
}

// renew asks a question, and updates its permit. It returns the refusal in that.
func (in *inquiry) renew(ctx context.Context, key permitKey, q opa.Question) error {
	result := in.decide(ctx, q)
	if result.Outcome == "" || ctx.Err() != nil { // the result says nothing about the connection
		return nil
	}

	x := in.assess(in.of, session.ID{})
	defer x.watch.mu.Unlock()
	if x.policy.engines != in.round.Engines {
		return nil // the review after the reload decides
	}
	if s, _, err := in.Table.Get(q.Session.ID.String()); err != nil || s.Ended != nil {
		return nil // so does the review after an extension
	}

	x.record(key, q.Session.Identity, result, in.why)
	return x.watch.permitLocked(key).refusal
}

func (in *inquiry) decide(ctx context.Context, q opa.Question) opa.Result {
	if ctx.Err() != nil { // an upgrade or a stop waits for this review
		return opa.Result{}
	}

	key := questionKey{session: q.Session.ID, source: q.Source.Addr(), account: q.Account}
	if q.Request != nil {
		key.request = *q.Request
	}

	ask, _ := in.results.LoadOrStore(key, sync.OnceValue(func() opa.Result { return in.round.Decide(ctx, q) }))
	return ask.(func() opa.Result)()
}
