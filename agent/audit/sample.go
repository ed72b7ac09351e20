// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/curfew-proxy/curfew/internal/session"
)

// How many refusals of one kind are logged.
const (
	refusalsPerSecond = 5
	refusalsBurst     = 20
	refusalsReport    = 10 * time.Second // after the first that is left out, a line says how many there were
)

// refusalKind divides refusals. Each kind has a limit of its own, so that strangers cannot push out lines about users.
type refusalKind struct {
	reason   session.Reason
	stranger bool
}

// sampler chooses the refusals that are logged: strangers can cause any number of them. The zero value is ready. It is
// safe for concurrent use.
type sampler struct {
	mu    sync.Mutex
	kinds map[refusalKind]*sample
}

type sample struct {
	limit   *rate.Limiter
	leftOut int // since the last report
}

// take reports whether to log a refusal. If not, it calls report later with the number of refusals that were left out.
func (r *sampler) take(kind refusalKind, report func(leftOut int)) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.kinds[kind]
	if s == nil {
		if r.kinds == nil {
			r.kinds = map[refusalKind]*sample{}
		}
		s = &sample{limit: rate.NewLimiter(refusalsPerSecond, refusalsBurst)}
		r.kinds[kind] = s
	}
	if s.limit.Allow() {
		return true
	}
	if s.leftOut++; s.leftOut == 1 {
		time.AfterFunc(refusalsReport, func() {
			r.mu.Lock()
			n := s.leftOut
			s.leftOut = 0
			r.mu.Unlock()
			report(n)
		})
	}
	return false
}
