// SPDX-License-Identifier: Apache-2.0

package pauses

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/faketable"
)

const admitted session.Reason = ""

// host is an agent without a cluster, and its session.Clock. To the host itself, a pause is only a step.
type host struct {
	*session.Table
	t       *testing.T
	ledger  *Ledger
	started time.Time

	offset     atomic.Int64 // of the wall clock
	cut, ended atomic.Int64 // connections, and sessions
}

func (h *host) Boot() session.Instant   { return session.Instant(24*time.Hour + time.Since(h.started)) }
func (h *host) Coarse() session.Instant { return h.Boot() }
func (h *host) Wall() time.Time         { return time.Now().Add(time.Duration(h.offset.Load())) }

func onHost(t *testing.T, test func(*testing.T, *host)) {
	synctest.Test(t, func(t *testing.T) {
		h := &host{t: t, started: time.Now()}
		h.ledger = NewLedger(session.Origin{}, h)
		h.Table, _ = session.NewTable(session.TableConfig{Clock: h, Observer: &faketable.Hooks{
			OnEnd: func(session.Ending) { h.ended.Add(1) },
			OnSuspend: func(s session.Suspension) {
				if session.ReasonOf(s.Err) == session.ReasonClockStep {
					h.cut.Add(int64(len(s.Conns)))
				}
			}}})
		w := NewWatcher(Config{Ledger: h.ledger, Table: h.Table, Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
			WatchWall: func(context.Context, func()) error { return nil }})

		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() { _ = h.Run(t.Context()) }) // both return nil
		running.Go(func() { _ = w.Run(t.Context(), func(time.Duration) {}) })
		test(t, h)
	})
}

// step takes two seconds.
func (h *host) step(by time.Duration) {
	time.Sleep(time.Second)
	h.offset.Add(int64(by))
	h.ledger.wake()
	time.Sleep(time.Second)
}

// signIn creates a session of an hour, with a connection.
func (h *host) signIn(name string, idle time.Duration) session.Session {
	s := session.Session{IdleTimeout: idle, Method: session.MethodBrowser,
		Identity: session.Identity{Issuer: "https://idp", Subject: name}}
	copy(s.Key[:], name)

	s, err := h.Create(s, time.Hour)
	c := session.NewConnection(s.ID)
	if err == nil {
		_, _, err = h.Attach(c)
	}
	if err != nil {
		h.t.Fatal(err)
	}
	return s
}

// want checks why a session is refused, and that its user then needs a password that she can give now.
func (h *host) want(s session.Session, want session.Reason) {
	h.t.Helper()
	synctest.Wait()

	got := admitted
	if _, err := h.ByID(s.ID); err != nil {
		got = session.ReasonOf(err)
	}
	since := h.Reauthentication(s.Identity, "", []string{session.AfterTimeout}).Since
	impossible := want == session.ReasonClockStep && since.After(time.Now())
	if got != want || since.IsZero() != (want == admitted) || impossible {
		h.t.Errorf("%s: %q, want %q; password since %v", s.Identity.Subject, got, want, since)
	}
}

func TestStepSuspendsFromTheAnnouncedEnd(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		old := h.signIn("old", 0)
		h.step(40 * time.Minute)
		later := h.signIn("later", 0)

		left := old.Deadline.Sub(h.Wall())
		if s, _ := h.ByID(old.ID); s.EndsAt() != h.Boot().Add(left) {
			t.Errorf("the kernel and the user get %v, want %v", s.EndsAt().Sub(h.Boot()), left)
		}
		time.Sleep(left - 1)
		h.want(old, admitted)
		time.Sleep(time.Nanosecond)
		h.want(old, session.ReasonClockStep)
		if h.cut.Load() != 1 || h.ended.Load() != 0 || h.SuspendedByClock() != 1 || len(h.Cutoffs()) != 0 {
			t.Errorf("%d cut, %d ended, %d suspended, marks %v", h.cut.Load(), h.ended.Load(), h.SuspendedByClock(),
				h.Cutoffs())
		}

		time.Sleep(40 * time.Minute)
		h.want(old, session.ReasonAbsolute)
		h.want(later, admitted)
		if h.SuspendedByClock() != 0 {
			t.Error("the problem outlives the session")
		}
	})
}

func TestSessionReturnsWithTheClock(t *testing.T) {
	for _, first := range []time.Duration{48 * time.Hour, -48 * time.Hour} {
		onHost(t, func(t *testing.T, h *host) {
			s := h.signIn("alice", 10*time.Minute)
			h.step(first)
			h.step(-first)
			h.want(s, admitted)
			if h.SuspendedByClock() != 0 {
				t.Error("the problem stays")
			}

			time.Sleep(10*time.Minute - 4*time.Second)
			h.want(s, session.ReasonIdle)
		})
	}
}

func TestStepIsNoIdleTime(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		began := h.Boot()
		s := h.signIn("alice", 10*time.Minute)

		h.step(30 * time.Minute)
		h.want(s, admitted)
		if h.cut.Load() != 0 || h.Missed(began) != 0 {
			t.Errorf("%d cut, and the limits of services lose %v", h.cut.Load(), h.Missed(began))
		}

		time.Sleep(10 * time.Minute)
		h.want(s, session.ReasonIdle)
	})
}

func TestEndingASuspendedSessionSavesNoPassword(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		s := h.signIn("alice", 0)
		h.step(2 * time.Hour)
		if _, err := h.End(s.ID, session.End{Reason: session.ReasonSuperseded}); err != nil {
			t.Fatal(err)
		}
		h.want(s, session.ReasonSuperseded)
	})
}

// A member of an earlier release announces nothing, and a stolen one anything.
func TestUnexplainedClockOfAMemberMovesNothing(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		member := session.Origin{Node: "b", Boot: 1}
		born := h.Boot()
		for _, c := range []struct {
			behind    time.Duration
			announced List
		}{{}, {behind: time.Minute}, {time.Minute, List{{At: session.Forever, Length: time.Hour}}}} {
			time.Sleep(2 * time.Minute)
			h.ledger.Observe(member, Sample{Sent: h.Boot(), Reading: h.Boot().Add(-c.behind), Offset: c.behind}, c.announced)
			if _, paused := h.ledger.Judge([]string{"b"}); paused || h.ledger.Missed(member, born) != c.behind {
				t.Errorf("%+v: this host paused: %v; the member has missed %v", c, paused, h.ledger.Missed(member, born))
			}
		}
	})
}
