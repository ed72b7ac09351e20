// SPDX-License-Identifier: Apache-2.0

package opa

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/util/counter"
)

// Config of the engine of a service.
type Config struct {
	// Service is a plain name, which also covers that service at connectors; or NAME.*, which covers only those.
	Service string
	OwnOnly bool // a plain Service covers no connectors

	URL     string        // of the document with the decision: https://HOST/v1/data/PACKAGE/RULE
	Timeout time.Duration // of one request; at most jose.Timeout
	Cache   time.Duration // for which a permission is stored; 0: not at all
	Token   string        // a bearer token; empty: none is sent
	CA      []byte        // PEM certificates that the certificate of URL is checked against. Default: the system's
	// PerRequest means that the engine decides about requests. Questions about connections are then allowed.
	PerRequest bool
	Revalidate Revalidate
}

// Revalidate says when an engine is asked again about live connections. Package authz does that.
type Revalidate struct {
	Every time.Duration // 0: only after a change
	Grace time.Duration // how much longer a connection lasts if the engine does not answer; 0: no limit
}

// Result is what an engine has said about a Question.
type Result struct {
	Err      error  // nil if the engine allows it; otherwise a *session.Refusal with ReasonDenied
	Outcome  string // one of the constants, except OutcomeCached; empty if no engine decides about the question
	Decision string // the ID in the engine's log; may be empty
	// Until is when the permission ends. It is zero if the engine has named no end.
	Until time.Time
	Asked session.Instant // when the request was sent
}

func resultOf(a answer, err error) Result {
	return Result{Err: refusal(a, err), Outcome: outcomeOf(a, err), Decision: a.decision, Until: a.until, Asked: a.asked}
}

// Engines has the engines of all services, with a cache for each. It is safe for concurrent use.
type Engines struct {
	// Labels returns those of a connector. Set it before the first question about a service of one.
	Labels func(connector string) (labels map[string]string, known bool)

	node   string
	clock  session.Clock
	byName map[string]*engine
	heard  func(Question, Result) // see Trial; may be nil
}

// New returns an Engines. Node is the name of this node in requests. Counts gets the outcome of each request.
func New(list []Config, node string, clock session.Clock, counts *counter.Set) (*Engines, error) {
	es := &Engines{node: node, clock: clock, byName: make(map[string]*engine, len(list))}
	var errs []error
	for _, c := range list {
		client, err := jose.NewHTTPClient(c.CA)
		if err != nil {
			errs = append(errs, fmt.Errorf("policy engine for service %q: %w", c.Service, err))
			continue
		}
		es.byName[c.Service] = &engine{
			url: c.URL, token: c.Token, ca: c.CA, timeout: c.Timeout, client: client, perRequest: c.PerRequest,
			ownOnly:    c.OwnOnly,
			counts:     counts.Part(servicename.Plain(c.Service)),
			asking:     make(chan struct{}, maxAsking),
			revalidate: c.Revalidate, reviewing: make(chan struct{}, maxReviewing),
			cache: cache{life: c.Cache, clock: clock, kept: map[key]kept{}},
		}
	}
	return es, errors.Join(errs...)
}

// Services returns the names of the services that have an engine.
func (es *Engines) Services() []string { return slices.Collect(maps.Keys(es.byName)) }

// Has reports whether the service has an engine.
func (es *Engines) Has(service string) bool { return es.engineOf(service) != nil }

func (es *Engines) engineOf(service string) *engine { return es.byName[es.nameFor(service)] }

// nameFor returns the Config.Service that covers a connection's service, if any does.
func (es *Engines) nameFor(service string) string {
	key := servicename.Key(service)
	plain := servicename.Plain(service)
	if e := es.byName[plain]; es.byName[key] == nil && e != nil && !e.ownOnly {
		return plain
	}
	return key
}

// PerRequest reports whether the service has an engine that decides about requests.
func (es *Engines) PerRequest(service string) bool {
	return es.Has(service) && es.engineOf(service).perRequest
}

// Ask returns nil if the engine allows a new connection, or if the service has no engine. Otherwise it returns a *session.Refusal with
// ReasonDenied. Decision is the ID of the decision in the engine's log; it may be empty. Ask waits at most for the timeout of the engine.
func (es *Engines) Ask(q Question) (decision string, err error) {
	result := es.Decide(q)
	return result.Decision, result.Err
}

// Decide is Ask with the whole result.
func (es *Engines) Decide(q Question) Result {
	e := es.engineOf(q.Service)
	if !e.decides(q) {
		return Result{}
	}

	result := resultOf(e.decide(es.input(q), &e.flight, 0, false))
	if es.heard != nil {
		es.heard(q, result)
	}
	return result
}

// Timing returns the settings of a service's engine, or zeros if there is none.
func (es *Engines) Timing(service string) (_ Revalidate, timeout time.Duration) {
	e := es.engineOf(service)
	if e == nil {
		return Revalidate{}, 0
	}
	return e.revalidate, e.timeout
}

// refusal returns the error for a connection, or nil if the answer allows it.
func refusal(a answer, err error) error {
	switch {
	case err != nil:
		return session.Refuse(session.ReasonDenied, fmt.Errorf("%w: %w", endtext.ErrNoDecision, err))
	case a.allow:
		return nil
	case a.reason != "":
		return session.Refuse(session.ReasonDenied, errors.New("the policy engine does not allow it: "+a.reason))
	}
	return session.Refuse(session.ReasonDenied, errors.New("the policy engine does not allow it"))
}

// CloseIdle closes unused connections to engines.
func (es *Engines) CloseIdle() {
	for _, e := range es.byName {
		e.client.CloseIdleConnections()
	}
}
