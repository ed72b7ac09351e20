// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// reviewPeriod is the time between two reviews of a rule that reads the clock.
const reviewPeriod = 30 * time.Second

// subject is a session at a service. It stays the same when the session is extended.
type subject struct {
	key     session.Key
	service string
}

func subjectOf(s *session.Session, service string) subject {
	return subject{key: s.Key, service: service}
}

// watch has the answers about a subject, which its connections and requests share. It lasts while the subject has
// something open at a service whose answer can change by itself.
type watch struct {
	subject
	number int64        // spreads the reviews of all watches over their period
	due    atomic.Int64 // the session.Instant of the next review

	// mu is held from reading the session until the deadlines are set, so that no older result replaces a newer one.
	mu        sync.Mutex
	removed   bool
	session   session.ID // the last one seen
	forecasts map[forecastKey]*forecast
	permits   map[permitKey]*permit
	askAt     session.Instant // when the engine is asked again; zero: not planned
	asking    bool            // that review is under way
}

// nextTurn returns the watch's first turn after now. Turns are at full seconds, so that many share a wake-up.
func (w *watch) nextTurn(now session.Instant, period time.Duration) session.Instant {
	seconds := max(1, int64(period/time.Second))
	next := int64(now)/int64(time.Second) + 1
	next += (seconds - (next+w.number)%seconds) % seconds
	return session.Instant(next * int64(time.Second))
}

// watches has all watches. It is safe for concurrent use.
type watches struct {
	wake chan struct{} // has room for one: a review is due before Run would look

	mu      sync.Mutex
	all     map[subject]*watch
	created int64
}

func newWatches() *watches {
	return &watches{wake: make(chan struct{}, 1), all: map[subject]*watch{}}
}

// lock returns the watch of a session at a service, and makes one if need be. The caller must unlock it.
func (ws *watches) lock(of subject, id session.ID, now session.Instant) *watch {
	for {
		w := ws.findOrAdd(of, now)
		w.mu.Lock()
		if !w.removed {
			w.session = cmp.Or(id, w.session)
			return w
		}
		w.mu.Unlock()
	}
}

func (ws *watches) findOrAdd(of subject, now session.Instant) *watch {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w := ws.all[of]; w != nil {
		return w
	}

	ws.created++
	w := &watch{subject: of, number: ws.created, permits: map[permitKey]*permit{}}
	w.due.Store(int64(w.nextTurn(now, reviewPeriod)))
	ws.all[of] = w
	if len(ws.all) == 1 {
		wait.Wake(ws.wake)
	}
	return w
}

// find returns a watch, or nil.
func (ws *watches) find(of subject) *watch {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return ws.all[of]
}

// removeLocked needs the lock of the watch.
func (ws *watches) removeLocked(w *watch) {
	w.removed = true

	ws.mu.Lock()
	defer ws.mu.Unlock()
	delete(ws.all, w.subject)
}

// planLocked makes sure that a watch is reviewed at an instant at the latest. It ignores zero, and needs the lock of
// the watch.
func (ws *watches) planLocked(w *watch, at, now session.Instant) {
	if at == 0 || int64(at) >= w.due.Load() {
		return
	}

	w.due.Store(int64(at))
	if at.Sub(now) < clockCheck {
		wait.Wake(ws.wake)
	}
}

// hurry makes a review of a subject due at once, if that has a watch.
func (ws *watches) hurry(of subject) {
	if w := ws.find(of); w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		ws.planLocked(w, 1, 1)
	}
}

// dueAt returns the subjects whose review is due, and when the next of the others is. That is zero without others.
func (ws *watches) dueAt(now session.Instant) (due subjects, next session.Instant) {
	ws.mu.Lock()
	defer ws.mu.Unlock()

	due = subjects{}
	for _, w := range ws.all {
		if at := session.Instant(w.due.Load()); at <= now {
			due[w.subject] = session.ID{}
		} else {
			next = session.Earliest(next, at)
		}
	}
	return due, next
}
