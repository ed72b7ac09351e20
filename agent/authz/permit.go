// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"time"

	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	// undefinedPatience is how long an engine may have no decision before that counts as no. An engine that has just
	// started has none, but neither has a policy without a default.
	undefinedPatience = 15 * time.Second
	// lastQuestion, plus the timeout, is how long before the end of a permission the engine is asked for a later one.
	lastQuestion = 2 * time.Second
	// retryAfter is the longest time until a question without an answer is repeated.
	retryAfter = 30 * time.Second
	// applyWithin is how soon a new answer reaches all that depends on it.
	applyWithin = 200 * time.Millisecond
)

// permitKey names a question within a subject: about the connections from an address, or about one request.
type permitKey struct {
	source  netip.Addr
	account string
	request *OpenRequest
}

func permitKeyOf(q opa.Question) permitKey {
	return permitKey{source: q.Source.Addr(), account: q.Account}
}

// permit is the last answer of an engine to a question.
type permit struct {
	refusal   error            // nil: the engine allows it
	failure   error            // why the engine has given no answer since this one, or nil
	until     time.Time        // the end that it has named, or zero
	identity  session.Identity // in the question
	asked     session.Instant
	turn      session.Instant // when the next answer is due; zero: never
	undefined session.Instant // since when the engine has had no decision, or zero
	used      session.Instant // when a connection or request last depended on it
}

// permitLocked returns a permit, or nil. That of a request is kept with the request, and so goes away with it.
func (w *watch) permitLocked(key permitKey) *permit {
	if key.request != nil {
		return key.request.permit.Load()
	}
	return w.permits[key]
}

func (w *watch) setPermitLocked(key permitKey, p *permit) {
	if key.request != nil {
		key.request.permit.Store(p)
	} else {
		w.permits[key] = p
	}
}

// engineRefusal is a refusal with its ID in the engine's log.
type engineRefusal struct {
	error
	decision string
}

func (e engineRefusal) Unwrap() error { return e.error }

func decisionOf(err error) string {
	refusal, _ := errors.AsType[engineRefusal](err)
	return refusal.decision
}

// ask asks an engine about a new connection, and remembers a permission for Watch.
func (a *Authorizer) ask(engines *opa.Engines, q opa.Question) (decision string, err error) {
	return a.askFor(permitKeyOf(q), engines, q)
}

func (a *Authorizer) askFor(key permitKey, engines *opa.Engines, q opa.Question) (decision string, err error) {
	result := engines.Decide(q)
	if result.Outcome == opa.OutcomeAllowed {
		x := a.assess(subjectOf(&q.Session, q.Service), q.Session.ID)
		defer x.watch.mu.Unlock()
		x.record(key, q.Session.Identity, result, afterChange)
	}
	return result.Decision, result.Err
}

// record remembers a result, and plans the next question.
func (x *assessment) record(key permitKey, user session.Identity, result opa.Result, why occasion) {
	p := x.watch.permitLocked(key)
	if outdated := p != nil && result.Asked != 0 && result.Asked < p.asked; outdated {
		x.planQuestions(p)
		return
	}
	if x.outlasts(p, user, result, why) {
		p.failure = result.Err
		x.planQuestions(p)
		x.planQuestion(x.watch.nextTurn(x.now, retryAfter))
		x.planQuestionBefore(x.graceEnd(p))
		return
	}

	next := &permit{until: result.Until, identity: user, asked: result.Asked, used: x.now}
	if result.Err != nil {
		next.refusal = noLonger(engineRefusal{accountRefusal(key.account, result.Err), result.Decision})
		next.until = x.wall // an upgrade carries only this
	}
	x.watch.setPermitLocked(key, next)
	x.planQuestions(next)

	endMoves := p != nil && (!p.until.Equal(next.until) || x.nearGraceEnd(p) != 0)
	if endMoves || next.refusal != nil {
		x.watches.planLocked(x.watch, x.now.Add(applyWithin), x.now)
	}
}

// graceEnd returns when a permit ends without a further answer, or zero.
func (x *assessment) graceEnd(p *permit) session.Instant {
	revalidate, _ := x.policy.engines.Timing(x.watch.service)
	if revalidate.Every == 0 || revalidate.Grace == 0 || p.turn == 0 {
		return 0
	}
	return p.turn.Add(revalidate.Grace)
}

// nearGraceEnd is graceEnd if that is within lookAhead, and else zero. Otherwise each answer would move all deadlines.
func (x *assessment) nearGraceEnd(p *permit) session.Instant {
	if end := x.graceEnd(p); end.Sub(x.now) <= lookAhead {
		return end
	}
	return 0
}

// planQuestions plans the next turn of a permit, and a question shortly before its end.
func (x *assessment) planQuestions(p *permit) {
	if revalidate, _ := x.policy.engines.Timing(x.watch.service); revalidate.Every > 0 {
		p.turn = session.Earliest(p.turn, x.now.Add(revalidate.Every))
		x.planQuestion(x.watch.nextTurn(x.now, revalidate.Every))
	}
	x.planQuestionBefore(x.instantOf(p.until))
}

// planQuestionBefore plans a question whose answer comes in time to put off an end. It ignores zero.
func (x *assessment) planQuestionBefore(end session.Instant) {
	_, timeout := x.policy.engines.Timing(x.watch.service)
	if lead := min(timeout+lastQuestion, end.Sub(x.now)/2); lead >= time.Second {
		x.planQuestion(end.Add(-lead))
	}
}

// outlasts reports whether a permit stays in force, because the engine has failed to give a new answer. It does not if
// the user's claims have changed, since the engine has never seen those.
func (x *assessment) outlasts(p *permit, user session.Identity, result opa.Result, why occasion) bool {
	if p == nil || p.refusal != nil {
		return false
	}

	switch result.Outcome {
	case opa.OutcomeAllowed, opa.OutcomeDenied:
		return false
	case opa.OutcomeUndefined:
		p.undefined = cmp.Or(p.undefined, x.now)
		if why == afterChange || x.now.Sub(p.undefined) >= undefinedPatience {
			return false
		}
		x.planQuestion(p.undefined.Add(undefinedPatience))
	}
	return sameClaims(p.identity, user)
}

// sameClaims ignores the time of the authentication, which each extension changes.
func sameClaims(a, b session.Identity) bool {
	a.AuthTime = b.AuthTime
	return reflect.DeepEqual(a, b)
}

func accountRefusal(account string, err error) error {
	if account == "" {
		return err
	}
	return fmt.Errorf("%w: %s: %w", session.ErrAccountLost, account, err)
}

func (x *assessment) planQuestion(at session.Instant) {
	w := x.watch
	w.askAt = session.Earliest(w.askAt, at)
	if !w.asking {
		x.watches.planLocked(w, at, x.now)
	}
}

// permitsOf returns the permits that a connection needs to begin.
func permitsOf(engines *opa.Engines, c *session.Connection) (keys []permitKey) {
	if !engines.Has(c.Service) || engines.PerRequest(c.Service) {
		return nil
	}
	if len(c.Accounts) == 0 {
		return []permitKey{{source: c.Source.Addr()}}
	}

	for _, name := range c.Accounts {
		keys = append(keys, permitKey{source: c.Source.Addr(), account: name})
	}
	return keys
}

// hasPermits reports whether the answers about a new connection are still known, and plans the next questions. A slow
// client can take longer than they are kept.
func (x *assessment) hasPermits(c *session.Connection) bool {
	for _, key := range permitsOf(x.policy.engines, c) {
		p := x.watch.permitLocked(key)
		if p == nil {
			return false
		}
		x.planQuestions(p)
	}
	return true
}

// endByEngine returns the end of a permit. Without one, the engine is about to be asked.
func (x *assessment) endByEngine(key permitKey) session.ConnectionEnd {
	p := x.watch.permitLocked(key)
	if p == nil || !x.policy.engines.Has(x.watch.service) {
		return session.ConnectionEnd{}
	}

	p.used = x.now
	if p.refusal != nil {
		return session.ConnectionEnd{At: x.now, Why: p.refusal}
	}

	end := session.ConnectionEnd{At: x.instantOf(p.until), Why: errTimeOver}
	return end.OrEarlier(session.ConnectionEnd{At: x.nearGraceEnd(p), Why: errEngineSilent})
}

// EngineEnd returns the first end that a policy engine has named for the connections of a session to a service, or the
// zero time.
func (a *Authorizer) EngineEnd(s session.Session, service string) (end time.Time) {
	w := a.watches.find(subjectOf(&s, service))
	if w == nil {
		return time.Time{}
	}

	now := a.Clock.Wall()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.permits {
		counts := p.refusal == nil && p.until.After(now)
		if counts && (end.IsZero() || p.until.Before(end)) {
			end = p.until
		}
	}
	return end
}
