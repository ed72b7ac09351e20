// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"os"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// storePoll is the time between two looks at the store.
const storePoll = 5 * time.Second

// observation is the state of a store and of the clocks at one moment.
type observation struct {
	store   *Store
	cert    string     // the content of CertFile; empty if nobody is signed in
	session session.ID // an extension changes it, but keeps the certificate
	at      time.Time
}

// observe returns the present state of s.
func (s *Store) observe() observation {
	cert, _ := os.ReadFile(s.Path(CertFile))
	last, _ := s.LoadSession() // empty if nobody is signed in
	return observation{store: s, cert: string(cert), session: last.ID, at: time.Now()}
}

// wait returns after a pause, or earlier if the user has signed in or out since the observation, or the computer has slept. It
// returns false if ctx is done.
func (o observation) wait(ctx context.Context, pause time.Duration) bool {
	end := time.NewTimer(pause)
	defer end.Stop()
	poll := time.NewTicker(storePoll)
	defer poll.Stop()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-end.C:
			return true
		case <-poll.C:
			if now := o.store.observe(); now.cert != o.cert || now.session != o.session || slept(o.at, now.at) {
				return true
			}
		}
	}
}

// slept reports whether the computer has slept between two readings of the clock: then the wall clock went on, and the monotonic clock,
// which timers use, did not. A changed wall clock looks the same, and does no harm.
func slept(from, to time.Time) bool {
	return to.Round(0).Sub(from.Round(0))-to.Sub(from) > 2*storePoll
}
