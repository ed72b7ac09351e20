// SPDX-License-Identifier: Apache-2.0

package opa

import (
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// forgetFailure is how long a failure counts if no further request follows it.
const forgetFailure = 10 * time.Minute

// health has the result of the last request to an engine. It is safe for concurrent use.
type health struct {
	mu  sync.Mutex
	err error // nil if the engine has answered
	at  session.Instant
}

func (h *health) note(err error, now session.Instant) {
	switch outcomeOf(answer{}, err) {
	case OutcomeBusy: // the engine was not asked
		return
	case OutcomeUndefined: // the way in which a policy without a default says no
		err = nil
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	h.err = err
	h.at = now
}

// known reports whether the engine has been asked.
func (h *health) known() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.at != 0
}

// Failure returns the error of the last request to the engine of a service. It returns nil if that has worked, or was
// long ago.
func (es *Engines) Failure(service string) error {
	e := es.engineOf(service)
	if e == nil {
		return nil
	}

	e.health.mu.Lock()
	defer e.health.mu.Unlock()
	if es.clock.Boot().Sub(e.health.at) > e.revalidate.Every+forgetFailure {
		return nil
	}
	return e.health.err
}
