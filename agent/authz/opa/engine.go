// SPDX-License-Identifier: Apache-2.0

package opa

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/util/counter"
)

// Outcomes of a request, for metrics.
const (
	OutcomeAllowed   = "allowed"
	OutcomeDenied    = "denied"
	OutcomeCached    = "cached"    // the answer was in the cache
	OutcomeUndefined = "undefined" // the engine has no decision at this URL
	OutcomeMalformed = "malformed" // the answer is not valid
	OutcomeTimeout   = "timeout"
	OutcomeError     = "error" // the engine was not reached, or its answer is an error or a redirect
	OutcomeBusy      = "busy"  // too many requests at the same time
)

// maxAsking limits the requests to one engine at the same time.
const maxAsking = 64

// maxReviewing limits those about live connections, so that there is room for new ones.
const maxReviewing = maxAsking / 2

// failure is the reason why there is no decision.
type failure struct {
	outcome string
	err     error
}

func (f *failure) Error() string { return f.err.Error() }
func (f *failure) Unwrap() error { return f.err }

// engine asks the policy engine of one service. It is safe for concurrent use.
type engine struct {
	ownOnly bool // see Config.OwnOnly

	url, token string
	ca         []byte
	timeout    time.Duration
	perRequest bool
	client     *http.Client
	counts     *counter.Set
	asking     chan struct{} // holds one element for each request
	flight     singleflight.Group
	cache      cache
	health     health
	lifetime   context.Context // ends all requests; nil: only the timeout does

	revalidate Revalidate
	reviewing  chan struct{} // holds one element for each request about a live connection
}

// decides reports whether there is an engine for a question. An engine for requests leaves connections alone.
func (e *engine) decides(q Question) bool { return e != nil && (!e.perRequest || q.Request != nil) }

// decide returns the engine's answer. Identical requests share an answer, if they come at the same time, or if the cache has one whose
// request was sent after since. If there are too many requests, queue makes decide wait within the timeout instead of failing. The error
// is a *failure.
func (e *engine) decide(in input, flight *singleflight.Group, since session.Instant, queue bool) (answer, error) {
	k, err := in.key()
	if err != nil {
		return answer{}, &failure{OutcomeError, err}
	}
	v, err, _ := flight.Do(string(k[:]), func() (any, error) {
		if a, ok := e.cache.get(k, since); ok {
			e.counts.Inc(OutcomeCached)
			return a, nil
		}
		asked := e.cache.clock.Boot()
		a, err := e.ask(in, queue)
		a.asked = asked
		e.health.note(err, e.cache.clock.Boot())
		if err == nil {
			e.cache.put(k, a, asked)
		}
		e.counts.Inc(outcomeOf(a, err))
		return a, err
	})
	return v.(answer), err
}

func outcomeOf(a answer, err error) string {
	var f *failure
	switch {
	case errors.As(err, &f):
		return f.outcome
	case a.allow:
		return OutcomeAllowed
	}
	return OutcomeDenied
}

// ask sends one request. The error is a *failure. With an error, the answer can still have the ID of the decision.
func (e *engine) ask(in input, queue bool) (answer, error) {
	ctx, cancel := context.WithTimeout(cmp.Or(e.lifetime, context.Background()), e.timeout)
	defer cancel()
	if err := e.enter(ctx, queue); err != nil {
		return answer{}, &failure{OutcomeBusy, err}
	}
	defer func() { <-e.asking }()
	body, err := e.post(ctx, in)
	switch {
	case errors.Is(err, jose.ErrTooBig):
		return answer{}, &failure{OutcomeMalformed, err}
	case err != nil && ctx.Err() != nil:
		return answer{}, &failure{OutcomeTimeout, fmt.Errorf("no response within %s", e.timeout)}
	case err != nil:
		return answer{}, &failure{OutcomeError, err}
	}
	a, err := parse(body)
	switch {
	case errors.Is(err, errUndefined):
		return a, &failure{OutcomeUndefined, err}
	case err != nil:
		return a, &failure{OutcomeMalformed, err}
	}

	if !a.until.IsZero() && !e.cache.clock.Wall().Before(a.until) {
		a.allow = false
		a.reason = "its permission expired at " + a.until.Format(time.RFC3339)
	}
	return a, nil
}

// enter waits until there is room for another request.
func (e *engine) enter(ctx context.Context, queue bool) error {
	select {
	case e.asking <- struct{}{}:
		return nil
	default:
	}
	if queue {
		select {
		case e.asking <- struct{}{}:
			return nil
		case <-ctx.Done():
		}
	}
	return fmt.Errorf("%d requests are already waiting for it", maxAsking)
}

// post sends a request, and returns the body of the answer.
func (e *engine) post(ctx context.Context, in input) ([]byte, error) {
	body, err := in.body()
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	if e.token != "" {
		req.Header.Set("Authorization", "Bearer "+e.token)
	}
	// This header is not sent. It allows net/http to try again if the engine has just closed the connection.
	req.Header["Idempotency-Key"] = nil
	resp, err := e.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the engine responded with %s", resp.Status)
	}
	return io.ReadAll(resp.Body)
}
