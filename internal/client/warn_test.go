// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// watched is a session in simulated time, with the warnings about it.
type watched struct {
	mu       sync.Mutex // guards the fields below
	created  time.Time
	used     time.Time
	lasts    time.Duration
	idle     time.Duration // 0: no limit
	daily    bool
	ended    bool
	err      error // of the agent
	warnings []string

	confirmed func() time.Duration // when the provider last did so, after created; may be nil
}

// start watches the session of a store that stays as it is.
func (s *watched) start(t *testing.T) {
	s.created, s.used = time.Now(), time.Now()
	go watchSession(t.Context(), OpenStore(t.TempDir(), Address{}), s.status, func(w Warning) {
		defer s.lock()()
		s.warnings = append(s.warnings, time.Since(s.created).String()+" "+w.String())
	})
}

func (s *watched) lock() (unlock func()) { s.mu.Lock(); return s.mu.Unlock }

func (s *watched) status(context.Context) (api.Session, error) {
	defer s.lock()()
	deadline := s.created.Add(s.lasts)
	left := time.Until(deadline)
	// The wall clock of the agent differs from ours.
	sess := api.Session{Created: s.created.Add(time.Hour), Deadline: deadline.Add(time.Hour), DeadlineLeft: api.Seconds(left),
		Left: api.Seconds(left), IdleTimeout: api.Seconds(s.idle), DailyEnd: s.daily}
	if s.idle != 0 {
		sess.Left = api.Seconds(min(left, time.Until(s.used.Add(s.idle))))
	}
	if s.confirmed != nil {
		age := time.Since(s.created) - s.confirmed()
		if sess.ConfirmedLeft, sess.Unconfirmed = api.Seconds(70*time.Minute-age), age > 11*time.Minute; sess.Unconfirmed {
			sess.Left = sess.ConfirmedLeft
		}
	}
	if s.ended || sess.Left <= 0 {
		sess.Left, sess.Ended = 0, &session.End{}
	}
	return sess, s.err
}

// at runs change at a time after the beginning.
func (s *watched) at(after time.Duration, change func()) {
	time.Sleep(time.Until(s.created.Add(after)))
	synctest.Wait()
	defer s.lock()()
	change()
}

// want compares the times of the warnings and their texts, without the ends.
func (s *watched) want(t *testing.T, want ...string) {
	t.Helper()
	if !slices.EqualFunc(s.warnings, want, strings.HasPrefix) {
		t.Errorf("warnings: %q\nwant %q", s.warnings, want)
	}
}

func TestWarnings(t *testing.T) {
	for name, tc := range map[string]struct {
		session *watched
		want    []string
	}{
		"long": {&watched{lasts: 8 * time.Hour},
			[]string{"7h50m0s your session expires in 10 min, which will close", "7h59m0s your session expires in 1 min, which will close"}},
		"short": {&watched{lasts: 15 * time.Minute}, []string{"14m0s your session expires in 1 min,"}},
		"daily end": {&watched{lasts: 15 * time.Minute, daily: true},
			[]string{"14m0s your session expires in 1 min, which will close its connections; all sessions expire at this time"}},
		"very short": {&watched{lasts: time.Minute}, nil},
		"idle": {&watched{lasts: 8 * time.Hour, idle: time.Hour},
			[]string{"50m0s your session expires in 10 min due to inactivity", "59m0s your session expires in 1 min due to inactivity"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := tc.session
				s.start(t)
				s.at(9*time.Hour, func() { s.want(t, tc.want...) })
			})
		})
	}
}

// A session that was extended or used ends later, and only then come the next warnings.
func TestWarningsOfAnExtendedSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &watched{lasts: time.Hour}
		s.start(t)
		s.at(55*time.Minute, func() { s.lasts += time.Hour })
		s.at(105*time.Minute, func() { s.want(t, "50m0s ") })
		s.at(3*time.Hour, func() { s.want(t, "50m0s ", "1h50m0s ", "1h59m0s ") })
	})
	synctest.Test(t, func(t *testing.T) {
		s := &watched{lasts: 10 * time.Hour, idle: time.Hour}
		s.start(t)
		s.at(45*time.Minute, func() { s.used = time.Now() })
		s.at(100*time.Minute, func() { s.want(t, "1h35m0s ") })
	})
}

// The warnings also come if the agent did not answer for a while.
func TestWarningsAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &watched{lasts: time.Hour}
		s.start(t)
		s.at(49*time.Minute, func() { s.err = errors.New("no answer") })
		s.at(52*time.Minute, func() { s.err = nil })
		s.at(2*time.Hour, func() { s.want(t, "52m30s your session expires in 7 min", "59m0s ") })
	})
}

// The provider confirms a session every ten minutes, until the agent loses the tokens after two hours.
func TestWarningsOfAnUnconfirmedSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &watched{lasts: 12 * time.Hour}
		s.confirmed = func() time.Duration { return min(time.Since(s.created).Truncate(10*time.Minute), 2*time.Hour) }
		s.start(t)
		s.at(3*time.Hour+9*time.Minute+30*time.Second, func() {
			s.want(t, "3h0m0s your session expires in 10 min, which will close its connections, because the provider hasn't",
				"3h9m0s your session expires in 1 min, which will close its connections, because the provider hasn't")
		})
	})
}
