// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// Errors of Refresh. Any other error says nothing about the user or the client.
var (
	// ErrGrantRevoked means that the provider refuses the user, or no longer accepts the refresh token.
	ErrGrantRevoked = errors.New("the provider revoked the grant")
	// ErrClientRefused means that the provider refuses the agent's client, for example because its secret has expired.
	ErrClientRefused = errors.New("the provider rejected the agent's client")
	// ErrRequestRefused means that the provider refuses a request without saying whether the user or the request is
	// the reason. It is the user if the same request works for others.
	ErrRequestRefused = errors.New("the provider rejected the agent's request")
)

const (
	errInvalidRequest = errorCode("invalid_request")
	errInvalidClient  = errorCode("invalid_client")
)

// aboutToken matches the description of an error that says that a refresh token is no longer valid.
var aboutToken = lazy.Regexp(`(?i)refresh token (is |has |was )?(been )?(invalid|expired|revoked)`)

// aboutClient matches one that blames the client's credentials.
var aboutClient = lazy.Regexp(`(?i)\bclient (credentials|authentication|secret)\b`)

// classify wraps the error of a user's refresh in the one of the three errors that applies, if any does.
func (p *Provider) classify(s *state, err error, subject string) error {
	answer, ok := errors.AsType[*answerError](err)
	if !ok || answer.status == http.StatusTooManyRequests {
		return err
	}
	var kind error
	switch answer.code {
	case "invalid_grant", "interaction_required", "login_required", "consent_required":
		if kind = ErrGrantRevoked; aboutClient().MatchString(answer.description) {
			kind = ErrClientRefused
		}
	case errInvalidClient, "unauthorized_client", "unsupported_grant_type", "invalid_scope":
		kind = ErrClientRefused
	case errInvalidRequest, ErrDenied:
		kind = ErrRequestRefused
		bare := s.profile.BareRefusal && answer.description == "" && answer.code == errInvalidRequest
		if !answer.outage() && aboutToken().MatchString(answer.description) || bare && p.health.blame(subject) {
			kind = ErrGrantRevoked
		}
	default:
		if answer.status != http.StatusUnauthorized {
			return err
		}
		kind = ErrClientRefused
	}
	return fmt.Errorf("%w: %w", kind, err)
}

// health is what the answers of the token endpoint say about all requests. It is safe for concurrent use.
type health struct {
	mu      sync.Mutex
	problem error     // the latest refusal of the client or of its request, or nil
	seen    time.Time // when that was
	blamed  string    // see blame
}

// blame reports whether an unclear refusal may count against a user. That is so for one user between two requests that
// work, so a fault that hits everybody does not sign everybody out.
func (h *health) blame(subject string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.blamed = cmp.Or(h.blamed, subject)
	return h.blamed == subject
}

// noteSignIn records the result of the exchange of a code, and reports whether it shows a new problem. Strangers choose
// the code, so only a refusal of the client's credentials counts.
func (h *health) noteSignIn(err error) (isNew bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if errors.Is(err, errInvalidClient) {
		return h.setLocked(fmt.Errorf("%w: %w", ErrClientRefused, err))
	}
	if err == nil && errors.Is(h.problem, errInvalidClient) {
		h.problem = nil
	}
	return false
}

// noteRefresh records the classified result of a refresh, and reports whether it shows a new problem.
func (h *health) noteRefresh(err error) (isNew bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if errors.Is(err, ErrClientRefused) || errors.Is(err, ErrRequestRefused) {
		return h.setLocked(err)
	}
	if err == nil {
		h.problem, h.blamed = nil, ""
	}
	return false
}

func (h *health) setLocked(problem error) (isNew bool) {
	isNew = h.problem == nil
	h.problem, h.seen = problem, time.Now()
	return isNew
}

func (h *health) forgetProblem() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.problem = nil
}

// Problem returns an error that wraps ErrClientRefused or ErrRequestRefused, from such an answer until a request works
// again or the configuration changes. The latter also lapses when no request has got it for a while.
func (p *Provider) Problem() error {
	h := &p.health
	h.mu.Lock()
	defer h.mu.Unlock()
	if errors.Is(h.problem, ErrRequestRefused) && time.Since(h.seen) > 2*p.Revalidation().Every+time.Minute {
		return nil
	}
	return h.problem
}

// pause is a time without requests to an endpoint. It is safe for concurrent use.
type pause struct {
	mu    sync.Mutex
	until time.Time
}

// honour extends the pause by the header Retry-After in an error.
func (p *pause) honour(err error) {
	if answer, ok := errors.AsType[*answerError](err); ok {
		p.extend(answer.retryAfter)
	}
}

func (p *pause) extend(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if d > time.Until(p.until) {
		p.until = time.Now().Add(d)
	}
}

// check returns an error during the pause.
func (p *pause) check() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if wait := time.Until(p.until); wait > 0 {
		return fmt.Errorf("the provider is busy: pausing requests for another %s", wait.Round(time.Second))
	}
	return nil
}
