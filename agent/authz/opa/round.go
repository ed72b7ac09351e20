// SPDX-License-Identifier: Apache-2.0

package opa

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Round asks engines again about live connections. It uses no answers from before its start.
//
// If an engine gives no decision, Round waits up to the timeout of the engine and tries again, so that a short failure ends no
// connections. But if an engine has not answered at all for twice its timeout, Round asks it no more, so that connections without a
// permission end soon. Round is safe for concurrent use.
type Round struct {
	*Engines
	since session.Instant

	mu     sync.Mutex // guards the map
	states map[string]*engineState
}

// engineState is the state of an engine in a Round.
type engineState struct {
	*engine
	flight singleflight.Group

	mu        sync.Mutex // guards the fields below
	undecided time.Time  // since when there was no decision; zero if the last answer was one
	silent    time.Time  // since when there was no answer at all; zero if there was one
}

// Round starts a Round.
func (es *Engines) Round() *Round {
	return &Round{Engines: es, since: es.clock.Boot(), states: map[string]*engineState{}}
}

// Ask is Engines.Ask for a live connection. It waits for its turn, and can then take three times the timeout of the
// engine. When ctx is done, it takes at most one more timeout.
func (r *Round) Ask(ctx context.Context, q Question) (decision string, err error) {
	result := r.Decide(ctx, q)
	return result.Decision, result.Err
}

// Decide is Ask with the whole result.
func (r *Round) Decide(ctx context.Context, q Question) Result {
	e := r.engine(r.nameFor(q.Service))
	if e == nil || !e.decides(q) {
		return Result{}
	}

	if !e.takeTurn(ctx) {
		return resultOf(answer{}, &failure{OutcomeBusy, ctx.Err()})
	}
	defer func() { <-e.reviewing }()

	a, err := r.try(e, q)
	if left := e.recovery(err); left > 0 && !e.lost() {
		if !wait.For(ctx, left) {
			return resultOf(a, err)
		}
		a, err = r.try(e, q)
		e.recovery(err)
	}
	return resultOf(a, err)
}

func (r *Round) engine(service string) *engineState {
	e := r.byName[service]
	if e == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.states[service] == nil {
		r.states[service] = &engineState{engine: e}
	}
	return r.states[service]
}

func (r *Round) try(e *engineState, q Question) (answer, error) {
	if e.lost() {
		return answer{}, &failure{OutcomeTimeout, fmt.Errorf("it hasn't responded for twice its timeout of %s", e.timeout)}
	}
	return e.decide(r.input(q), &e.flight, r.since, true)
}

// takeTurn waits until the engine has room for another request about a live connection. It returns false if ctx ends
// the wait. A free turn is always taken, also if ctx is done.
func (e *engineState) takeTurn(ctx context.Context) bool {
	select {
	case e.reviewing <- struct{}{}:
		return true
	default:
	}

	select {
	case e.reviewing <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// recovery records the result of a request. Without a decision, it returns how long to wait for the engine.
func (e *engineState) recovery(err error) time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	var f *failure
	if !errors.As(err, &f) {
		e.undecided, e.silent = time.Time{}, time.Time{}
		return 0
	}
	now := time.Now()
	if e.undecided.IsZero() {
		e.undecided = now
	}
	switch f.outcome {
	case OutcomeUndefined, OutcomeMalformed:
		e.silent = time.Time{}
	default:
		if e.silent.IsZero() {
			e.silent = now
		}
	}
	return e.timeout - now.Sub(e.undecided)
}

// lost reports whether the engine has not answered for twice its timeout.
func (e *engineState) lost() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return !e.silent.IsZero() && time.Since(e.silent) >= 2*e.timeout
}
