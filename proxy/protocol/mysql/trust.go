// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"fmt"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// A server counts each certificate that it refuses as a broken handshake, and after max_connect_errors (100) it refuses
// the gateway. So few logins are under way at once, and after a refusal the next one waits for half the time since the
// first. That makes about 40 more attempts in a year.
const (
	certificatesAtOnce = 32
	leastPause         = time.Second
)

// trust knows whether a server accepts the service's authority. It is safe for concurrent use.
type trust struct {
	underWay chan struct{} // has an element for each login with a certificate

	mu          sync.Mutex
	since, last time.Time // of the first refusal, and of the last attempt after it; zero while the server accepts
	retry       bool      // the operator may have corrected something, so the next attempt need not wait
}

func newTrust() *trust { return &trust{underWay: make(chan struct{}, certificatesAtOnce)} }

// begin returns an error if the server must not get a certificate now. Otherwise the caller must call done, and say
// what the server has shown.
func (t *trust) begin() (done func(accepted, refused bool), err error) {
	t.underWay <- struct{}{} // each holder has a deadline
	if wait := t.pause(); wait > 0 {
		<-t.underWay
		return nil, fmt.Errorf("%w: %w; retrying in %v, or after you run: curfew reload",
			wire.ErrServerTLS, wire.ErrDistrust, wait.Round(time.Second))
	}
	return func(accepted, refused bool) {
		t.note(accepted, refused)
		<-t.underWay
	}, nil
}

// pause returns the time until the next attempt. If that is now, it counts the attempt.
func (t *trust) pause() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.since.IsZero() {
		return 0
	}
	gap := max(leastPause, t.last.Sub(t.since)/2)
	if t.retry {
		gap = 0
	}
	wait := time.Until(t.last.Add(gap))
	if wait <= 0 {
		t.last, t.retry = time.Now(), false
	}
	return wait
}

func (t *trust) note(accepted, refused bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case accepted:
		t.since, t.retry = time.Time{}, false
	case refused && t.since.IsZero():
		t.since, t.last, t.retry = time.Now(), time.Now(), false
	}
}

// tryAgain ends the pause for one attempt.
func (t *trust) tryAgain() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.retry = true
}
