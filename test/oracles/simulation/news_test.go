// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"fmt"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	idleTimeout = 40 * time.Second
	outage      = 2 * idleTimeout // also longer than the wait of a new majority

	live session.Reason = ""
)

// suspend implements session.TableConfig.OnSuspend.
func (h *host) suspend(s session.Suspension) {
	for _, c := range s.Conns {
		h.suspended.Store(int64(h.clock.Boot()))
		h.table.Detach(c)
	}
}

// signInPerson creates a session that has an idle timeout, and whose end leaves a mark.
func (f *fleet) signInPerson(h *host, name string) session.Session {
	s := session.Session{IdleTimeout: idleTimeout, Method: session.MethodBrowser,
		Identity: session.Identity{Issuer: "https://idp", Subject: name}}
	copy(s.Key[:], name)
	s, err := h.table.Create(s, time.Hour)
	f.must(err)
	time.Sleep(100 * time.Millisecond)
	return s
}

// connect opens a connection. A busy one has a request that never ends.
func (f *fleet) connect(h *host, s session.Session, busy bool) {
	c := session.NewConnection(s.ID)
	c.Activity.Follow(true)
	c.Activity.SetPending(busy)
	_, _, err := h.table.Attach(c)
	f.must(err)
}

// wantState checks why hosts refuse a session, whether it has ended there, and whether its user needs the password.
func (f *fleet) wantState(s session.Session, want session.Reason, hosts ...*host) {
	f.t.Helper()
	for _, h := range hosts {
		needs := h.table.Reauthentication(s.Identity, "", []string{session.AfterTimeout, session.AfterKill})
		now, err := h.table.ByID(s.ID)
		got := live
		if err != nil {
			got = session.ReasonOf(err)
		}

		final := want != live && want != session.ReasonNoNews
		if got != want || final != (now.Ended != nil) || needs.Since.IsZero() != (want == live) {
			f.t.Errorf("%s at %s: %q, want %q; end %v, password since %v", s.Identity.Subject, h.name, got, want,
				now.Ended, needs.Since)
		}
	}
}

func TestReturningHostEndsNoBusySession(t *testing.T) {
	troubles := map[string]func(*fleet, *host){
		"cut off": func(f *fleet, h *host) { f.split(h) },
		"late network": func(f *fleet, h *host) {
			f.stop(h)
			f.split(h)
			f.start(h)
		},
		"restart with start_alone": func(f *fleet, h *host) {
			f.split(h)
			time.Sleep(outage)
			h.crash()
			h.alone = true
			f.start(h)
		},
		"upgrade": func(f *fleet, h *host) {
			f.split(h)
			time.Sleep(outage)
			f.upgrade(h)
		},
	}
	for name, trouble := range troubles {
		for _, size := range []int{2, 3} {
			t.Run(fmt.Sprint(name, " of ", size), func(t *testing.T) {
				inFleet(t, size, func(f *fleet) {
					away := f.hosts[0]
					busy := f.signInPerson(away, "busy")
					idle := f.signInPerson(away, "idle")
					f.connect(f.hosts[1], busy, true)

					trouble(f, away)
					time.Sleep(outage)
					f.wantState(busy, session.ReasonNoNews, away)
					f.wantState(idle, session.ReasonNoNews, away)

					f.split()
					f.settle()
					f.wantState(busy, live, f.hosts...)
					f.wantState(idle, session.ReasonIdle, f.hosts...)
				})
			})
		}
	}
}

func TestBothSidesCutAnIdleSessionOnTime(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		away := f.hosts[0]
		s := f.signInPerson(away, "idle")
		f.split(away)
		f.connect(away, s, false)
		due := away.clock.Boot().Add(idleTimeout + idleGrace)

		time.Sleep(idleTimeout - time.Second)
		f.wantState(s, live, f.hosts...)
		time.Sleep(time.Second + idleGrace + time.Millisecond)
		f.wantState(s, session.ReasonIdle, f.hosts[1:]...)
		if cut := session.Instant(away.suspended.Load()); cut != due {
			f.t.Errorf("the cut is %v late", cut.Sub(due))
		}
	})
}

// A majority cannot tell a host that is cut off from one that is off for good.
func TestUserOfTheCutOffHost(t *testing.T) {
	for size, want := range map[int]session.Reason{2: live, 3: session.ReasonIdle} {
		inFleet(t, size, func(f *fleet) {
			away := f.hosts[0]
			s := f.signInPerson(f.hosts[1], "busy")
			f.connect(away, s, true)
			f.split(away)
			time.Sleep(outage)
			f.wantState(s, live, away)

			f.split()
			f.settle()
			f.wantState(s, want, f.hosts...)
		})
	}
}

// The users have begun at different times, so the outage meets each phase of the reports about their activity.
func TestBusyUsersSurviveMostOfTheIdleTimeout(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		away := f.hosts[0]
		var busy []session.Session
		for i := range 16 {
			s := f.signInPerson(f.hosts[1], fmt.Sprint("busy", i))
			f.connect(away, s, true)
			busy = append(busy, s)
			time.Sleep(idleTimeout / 16)
		}

		f.split(away)
		time.Sleep(idleTimeout * 85 / 100)
		f.split()
		f.settle()
		for _, s := range busy {
			f.wantState(s, live, f.hosts...)
		}
	})
}

func TestLostHostOfTwoKeepsNoSessionAlive(t *testing.T) {
	inFleet(t, 2, func(f *fleet) {
		last, other := f.hosts[0], f.hosts[1]
		s := f.signInPerson(other, "first")
		f.stop(other)
		time.Sleep(idleTimeout + idleGrace)
		f.wantState(s, session.ReasonIdle, last)

		f.start(other)
		f.settle()
		s = f.signInPerson(other, "second")
		other.crash()
		time.Sleep(outage)
		f.wantState(s, session.ReasonNoNews, last)

		f.remove(other)
		time.Sleep(2 * time.Second)
		f.wantState(s, session.ReasonIdle, last)
	})
}

func TestNewMajorityWaitsForTheOthers(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		s := f.signInPerson(f.hosts[0], "busy")
		f.connect(f.hosts[0], s, true)
		f.split(f.hosts[0])
		f.net.Cut(f.hosts[1].identity.ID(), f.hosts[2].identity.ID(), true)
		time.Sleep(outage)

		f.split(f.hosts[0])
		f.wait("two hosts have met", func() bool { return len(f.hosts[1].Reachable()) == 1 })
		time.Sleep(10 * time.Second)
		f.split()
		f.settle()
		f.wantState(s, live, f.hosts...)
	})
}

// The last host of a shutdown starts alone, and believes that the others are still stopped.
func TestStoppedMembersMayRunAgain(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		s := f.signInPerson(f.hosts[0], "busy")
		f.stop(f.hosts...)
		f.split(f.hosts[2])
		f.start(f.hosts...)
		f.wait("the first host serves", f.hosts[0].serves)
		f.connect(f.hosts[0], s, true)
		time.Sleep(outage)

		f.split()
		f.settle()
		f.wantState(s, live, f.hosts...)
	})
}
