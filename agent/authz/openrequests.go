// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
)

// OpenRequest is a request to a web application that is under way. A websocket or a stream stays one until it ends.
type OpenRequest struct {
	Request
	Key     session.Key // of its session; a session that supersedes it has the same
	Service string
	Source  netip.AddrPort
	End     func() // ends the request, and no other; must not block
	// Upgrade means that the request takes over its connection, as a websocket does. Its end is then that connection's.
	Upgrade bool

	forecast forecast               // guarded by the lock of its watch
	permit   atomic.Pointer[permit] // nil unless an engine decides about requests
	ended    atomic.Pointer[error]  // why policy has ended it, or nil
}

func (r *OpenRequest) subject() subject { return subject{key: r.Key, service: r.Service} }

// rule returns the name of the service in the policy.
func (r *OpenRequest) rule() string { return servicename.Key(r.Service) }

// openRequests has all requests that are under way, because a reload can add a rule about any of them. The zero value
// is ready; safe for concurrent use.
type openRequests struct {
	mu  sync.Mutex
	all map[subject]map[*OpenRequest]struct{}
}

func (o *openRequests) add(r *OpenRequest) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.all == nil {
		o.all = map[subject]map[*OpenRequest]struct{}{}
	}

	if others := o.all[r.subject()]; others != nil {
		others[r] = struct{}{}
	} else {
		o.all[r.subject()] = map[*OpenRequest]struct{}{r: {}}
	}
}

func (o *openRequests) remove(r *OpenRequest) {
	o.mu.Lock()
	defer o.mu.Unlock()

	others := o.all[r.subject()]
	delete(others, r)
	if len(others) == 0 {
		delete(o.all, r.subject())
	}
}

func (o *openRequests) of(s subject) []*OpenRequest {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Collect(maps.Keys(o.all[s]))
}

func (o *openRequests) list() (list []*OpenRequest) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, requests := range o.all {
		list = slices.AppendSeq(list, maps.Keys(requests))
	}
	return list
}

// requestPolicy is the part of a policy that decides about requests. It is immutable.
type requestPolicy struct {
	rules   *Set
	engines *opa.Engines
	// checked has the services whose rule or engine sees requests, in this policy (true) or only in the one before
	// (false). That one may have let a connection pass and left the decision to the request.
	checked map[string]bool
}

func newRequestPolicy(rules *Set, engines *opa.Engines, before *requestPolicy) *requestPolicy {
	p := &requestPolicy{rules, engines, map[string]bool{}}
	if before != nil {
		for service, sees := range before.checked {
			if sees {
				p.checked[service] = false
			}
		}
	}
	for service, r := range rules.rules {
		if r.program.seesRequest || engines.PerRequest(service) {
			p.checked[service] = true
		}
	}
	return p
}

// changesByItself reports whether the answer for a service can change without a reload and without new claims.
func (p *requestPolicy) changesByItself(service string) bool {
	return p.rules.clockUseOf(service).readsNow || p.engines.Has(service)
}

// checkRequest returns nil if the rule of its service allows a request.
func (s *Set) checkRequest(r *OpenRequest, sess *session.Session) error {
	rule, in := s.find(sess, r.Service, r.Source)
	in.Request = &r.Request
	return rule.allow(in)
}

// question returns what the engine of its service is asked about a request.
func (p *requestPolicy) question(r *OpenRequest, s session.Session) (q opa.Question, err error) {
	q = opa.Question{Session: s, Service: r.Service, Source: r.Source}
	if p.engines.PerRequest(r.Service) {
		q.Request, err = r.forEngine()
	}
	return q, err
}

// BeginRequest decides about a request on a connection that Authorize has allowed. The error is a *session.Refusal
// with ReasonDenied. Without an error, reviews include the request until the caller calls FinishRequest.
func (a *Authorizer) BeginRequest(r *OpenRequest) error {
	a.open.add(r) // first: a change after this is followed by a review that finds the request
	p := a.requests.Load()
	if _, checked := p.checked[r.rule()]; !checked {
		return nil
	}
	decision, err := a.decideRequest(p, r)
	if err != nil {
		a.open.remove(r)
		a.recordRefusal(r, decision, err)
		if a.refusalLog.Allow() {
			a.Log.Info("request refused", a.requestAttrs(r, decision, err)...)
		}
		return err
	}

	a.recordGrants(p.rules, r)
	if p.changesByItself(r.Service) {
		a.watchRequest(r)
	}
	return nil
}

// FinishRequest notes that a request is over.
func (a *Authorizer) FinishRequest(r *OpenRequest) {
	a.open.remove(r)
	if p := a.requests.Load(); r.Upgrade && p.checked[r.rule()] && p.changesByItself(r.Service) {
		a.unwatchUpgrade(r)
	}
}

// OpenRequests returns the requests that are under way.
func (a *Authorizer) OpenRequests() []*OpenRequest { return a.open.list() }

// AdoptRequest is BeginRequest for a request that another process has allowed. The next review decides about it.
func (a *Authorizer) AdoptRequest(r *OpenRequest) { a.open.add(r) }

func (a *Authorizer) decideRequest(p *requestPolicy, r *OpenRequest) (decision string, err error) {
	s, err := a.Table.ByKey(r.Key) // the caller's copy can be older than the last review
	if err != nil {
		return "", session.Refuse(session.ReasonDenied, err)
	}
	if err := p.rules.checkRequest(r, &s); err != nil {
		return "", p.rules.explainGrant(err, r, &s)
	}
	q, err := p.question(r, s)
	if err != nil || q.Request == nil && p.checked[r.rule()] { // Authorize has asked about the connection
		return "", err
	}
	return a.askFor(permitKey{request: r}, p.engines, q)
}

func (a *Authorizer) endRequest(r *OpenRequest, decision string, err error) {
	a.Log.Warn("policy no longer allows a request", a.requestAttrs(r, decision, err)...)
	r.ended.Store(&err)
	r.End()
	a.recordRefusal(r, decision, err)
}

func (a *Authorizer) recordRefusal(r *OpenRequest, decision string, why error) {
	s, err := a.Table.ByKey(r.Key)
	if err == nil { // the end of a session has a record of its own
		a.Agent.RequestRefused(r, s, decision, why)
	}
}

// maxLogged is how many bytes of a method or a path are logged.
const maxLogged = 256

func (a *Authorizer) requestAttrs(r *OpenRequest, decision string, err error) []any {
	short := func(text string) string { return text[:min(len(text), maxLogged)] }
	attrs := []any{"service", r.Service, "method", short(r.Method), "path", short(r.Path), "error", err}
	if s, err := a.Table.ByKey(r.Key); err == nil {
		attrs = append(attrs, "session", s.ID)
	}
	if decision != "" {
		attrs = append(attrs, "decision_id", decision)
	}
	return attrs
}
