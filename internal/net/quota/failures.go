// SPDX-License-Identifier: Apache-2.0

package quota

import (
	"net/netip"
	"sync"
	"time"
)

const (
	maxFailures        = 60          // of one source at once
	failureInterval    = time.Second // after which one failure is forgotten
	maxFailureSources  = 4096        // that are remembered
	forgetFailureTries = 16
)

// FailureLimit limits how many wrong tokens a source may present: 60, and then one a second. Correct tokens do not count. The zero value
// is ready for use. It is safe for concurrent use.
type FailureLimit struct {
	mu       sync.Mutex
	bySource map[netip.Prefix]failures
}

// failures is the number of failures of a source at an instant. It falls by one in each failureInterval.
type failures struct {
	count float64
	at    time.Time
}

// Allow reports whether a source may make another attempt.
func (l *FailureLimit) Allow(source netip.Addr, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bySource[SourceOf(source)].left(now) <= maxFailures-1
}

// Add counts a failed attempt of a source.
func (l *FailureLimit) Add(source netip.Addr, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := SourceOf(source)
	if _, known := l.bySource[s]; !known && len(l.bySource) >= maxFailureSources {
		l.forgetLocked(now)
	}
	if l.bySource == nil {
		l.bySource = map[netip.Prefix]failures{}
	}
	l.bySource[s] = failures{count: l.bySource[s].left(now) + 1, at: now}
}

// Remove takes back one call of Add.
func (l *FailureLimit) Remove(source netip.Addr, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := SourceOf(source)
	if f, known := l.bySource[s]; known {
		l.bySource[s] = failures{count: max(0, f.left(now)-1), at: now}
	}
}

// forgetLocked makes room for another source. It looks at a few sources, in Go's random order, and drops those without failures, or else
// one of the others.
func (l *FailureLimit) forgetLocked(now time.Time) {
	var victim netip.Prefix
	tries := 0
	for s, f := range l.bySource {
		if f.left(now) == 0 {
			delete(l.bySource, s)
		}
		if victim, tries = s, tries+1; tries == forgetFailureTries {
			break
		}
	}
	if len(l.bySource) >= maxFailureSources {
		delete(l.bySource, victim)
	}
}

func (f failures) left(now time.Time) float64 {
	return max(0, f.count-max(0, now.Sub(f.at)).Seconds()/failureInterval.Seconds())
}
