// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"fmt"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	pauseLength = 40 * time.Second
	lifetime    = 100 * time.Second
	noticed     = 6 * time.Second // after a pause or a step

	admitted session.Reason = ""
)

// withPauses runs a test with nodes that watch their wall clocks. The first one is passed to it.
func withPauses(t *testing.T, name string, nodes int, test func(*testing.T, *sim, *simNode)) {
	t.Run(fmt.Sprint(name, " of ", nodes), func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			dirs := make([]string, nodes) // first, so that they outlive the nodes
			for i := range dirs {
				dirs[i] = t.TempDir()
			}

			s := newSim(t, 0, nil)
			for i, dir := range dirs {
				s.add(fmt.Sprint("n", i), nil).dir = dir
			}
			for _, name := range s.names {
				s.nodes[name].start()
			}
			time.Sleep(3 * time.Second)
			test(t, s, s.nodes["n0"])
		})
	})
}

// pause pauses some hosts together. Their wall clocks stay behind.
func (s *sim) pause(names ...string) {
	if len(names) == 0 {
		time.Sleep(pauseLength)
		return
	}

	time.Sleep(100 * time.Millisecond) // for the messages under way
	s.setDeaf(names[0], true)
	s.nodes[names[0]].clock.pause(func() { s.pause(names[1:]...) })
	s.setDeaf(names[0], false)
}

// want checks why some nodes refuse a session. Without names it checks all that are up.
func (s *sim) want(v session.Session, want session.Reason, names ...string) {
	s.t.Helper()
	if names == nil {
		names = s.names
	}

	for _, name := range names {
		got := admitted
		if _, err := s.nodes[name].table.ByID(v.ID); err != nil {
			got = session.ReasonOf(err)
		}
		if _, up := s.nodes[name].running(); up && got != want {
			s.t.Errorf("%s at %s: %q, want %q", v.Identity.Subject, name, got, want)
		}
	}
}

// signIn creates a session at each of some nodes. The result waits for their end, and checks its time at all nodes.
func (s *sim) signIn(firstKey byte, names ...string) (wantEnd func(session.Reason)) {
	end := time.Now().Add(lifetime)
	var list []session.Session
	for i, name := range names {
		list = append(list, s.create(s.t, name, firstKey+byte(i), lifetime, 0))
	}
	time.Sleep(time.Second)

	return func(reason session.Reason) {
		s.t.Helper()
		time.Sleep(time.Until(end) - 300*time.Millisecond)
		for _, v := range list {
			s.want(v, admitted)
		}
		time.Sleep(600 * time.Millisecond)
		for _, v := range list {
			s.want(v, reason)
		}
	}
}

func TestPauseCountsAsTime(t *testing.T) {
	restart := func(n *simNode) {
		n.down()
		n.start()
	}

	for name, trouble := range map[string]func(*sim, *simNode){
		"clock stays behind": func(s *sim, n *simNode) { s.pause(n.name) },
		"clock corrected at once": func(s *sim, n *simNode) {
			s.pause(n.name)
			n.clock.step(pauseLength)
		},
		"clock corrected later": func(s *sim, n *simNode) {
			s.pause(n.name)
			time.Sleep(noticed)
			n.clock.step(pauseLength)
		},
		"one host after the other": func(s *sim, n *simNode) {
			s.pause(n.name)
			time.Sleep(noticed)
			s.pause("n1")
		},
		"agent stopped": func(s *sim, n *simNode) {
			n.down()
			s.pause(n.name)
			n.start()
		},
		"restarts afterwards": func(s *sim, n *simNode) {
			s.pause(n.name)
			time.Sleep(noticed)
			restart(n)
			restart(s.nodes["n1"])
		},
		"step without a pause": func(s *sim, n *simNode) {
			n.clock.step(time.Hour)
			time.Sleep(noticed)
			s.parts(map[string]int{n.name: 1})
			time.Sleep(noticed)
			s.parts(nil)
		},
	} {
		for _, nodes := range []int{2, 3} {
			withPauses(t, name, nodes, func(t *testing.T, s *sim, n *simNode) {
				before := s.signIn(1, s.names...)
				trouble(s, n)
				time.Sleep(noticed)
				after := s.signIn(10, s.names...)

				before(session.ReasonAbsolute)
				after(session.ReasonAbsolute)
				s.same(t, noticed)
			})
		}
	}
}

func TestPauseCountsForClocksThatAreGone(t *testing.T) {
	withPauses(t, "paused", 3, func(t *testing.T, s *sim, n *simNode) {
		before := s.signIn(1, s.names...)
		s.nodes["n2"].down()
		s.pause(n.name)
		before(session.ReasonAbsolute)
	})

	withPauses(t, "new member", 2, func(t *testing.T, s *sim, n *simNode) {
		before := s.signIn(1, n.name)
		s.pause(n.name)
		time.Sleep(noticed)
		after := s.signIn(2, n.name)

		n.down()
		s.nodes["n1"].down()
		s.nodes["n1"].start()
		s.add("n2", nil).start()
		before(session.ReasonAbsolute)
		after(session.ReasonAbsolute)
	})
}

func TestPauseEndsIdleSessionsOnly(t *testing.T) {
	for _, nodes := range []int{2, 3} {
		withPauses(t, "one", nodes, func(t *testing.T, s *sim, n *simNode) {
			idle := s.create(t, n.name, 1, time.Hour, pauseLength/2)
			busy := s.create(t, n.name, 2, time.Hour, pauseLength/2)
			eventually(t, time.Second, "created everywhere", s.lives(busy))
			c := session.NewConnection(busy.ID)
			c.Activity.Follow(true)
			c.Activity.SetPending(true)
			if _, _, err := s.nodes["n1"].table.Attach(c); err != nil {
				t.Fatal(err)
			}

			s.parts(map[string]int{n.name: 1}) // so the others keep no messages for it
			s.pause(n.name)
			s.parts(nil)
			for range 10 {
				time.Sleep(noticed)
				s.want(idle, session.ReasonIdle)
				s.want(busy, admitted)
			}
		})
	}
}

func TestPauseWithoutAWitness(t *testing.T) {
	withPauses(t, "cut off", 3, func(t *testing.T, s *sim, n *simNode) {
		short := s.create(t, n.name, 1, pauseLength, 0)
		before := s.signIn(2, s.names...)
		s.parts(map[string]int{n.name: 1})
		s.pause(n.name)
		n.clock.step(pauseLength)
		time.Sleep(noticed)
		s.want(short, session.ReasonClockStep, n.name)
		after := s.signIn(10, n.name)

		s.parts(nil)
		time.Sleep(noticed)
		s.want(short, session.ReasonAbsolute)
		before(session.ReasonAbsolute)
		after(session.ReasonAbsolute)
	})

	withPauses(t, "only a step", 3, func(t *testing.T, s *sim, n *simNode) {
		v := s.create(t, n.name, 1, lifetime, 0)
		eventually(t, time.Second, "created everywhere", s.lives(v))
		s.parts(map[string]int{n.name: 1})
		n.clock.step(time.Hour)
		time.Sleep(noticed)
		s.want(v, session.ReasonClockStep, n.name)

		s.parts(nil)
		time.Sleep(noticed)
		s.want(v, admitted)
	})
}

func TestHostsArePausedTogether(t *testing.T) {
	for nodes, reason := range map[int]session.Reason{2: session.ReasonClockStep, 3: session.ReasonAbsolute} {
		withPauses(t, "two", nodes, func(t *testing.T, s *sim, _ *simNode) {
			before := s.signIn(1, s.names...)
			s.pause("n0", "n1")
			for _, name := range s.names[:2] {
				time.Sleep(noticed)
				s.nodes[name].clock.step(pauseLength)
			}
			before(reason)
		})
	}
}

// Only the difference has a witness, and the two steps have different lengths.
func TestHostsResumeOneAfterTheOther(t *testing.T) {
	const apart = 6 * time.Second

	for _, correctedAfter := range []time.Duration{0, noticed} {
		withPauses(t, correctedAfter.String(), 2, func(t *testing.T, s *sim, first *simNode) {
			before := s.signIn(1, s.names...)

			last := s.nodes["n1"]
			s.setDeaf(last.name, true)
			time.Sleep(100 * time.Millisecond) // for the messages under way
			stopped := time.Now()
			last.clock.pause(func() {
				s.pause(first.name)
				first.clock.step(pauseLength)
				time.Sleep(apart)
			})
			missed := time.Since(stopped)
			s.setDeaf(last.name, false)

			time.Sleep(correctedAfter)
			last.clock.step(missed)
			time.Sleep(noticed)
			after := s.signIn(10, s.names...)

			before(session.ReasonClockStep)
			after(session.ReasonAbsolute)
		})
	}
}

func TestUndoneStepOfAMemberConfirmsNothing(t *testing.T) {
	withPauses(t, "one", 2, func(t *testing.T, s *sim, n *simNode) {
		before := s.signIn(1, s.names...)
		for _, by := range []time.Duration{time.Hour, -time.Hour} {
			s.nodes["n1"].clock.step(by)
			time.Sleep(noticed)
		}

		n.clock.step(time.Hour)
		before(session.ReasonAbsolute)
	})
}

func TestOneWrongBootClockMovesNothingElsewhere(t *testing.T) {
	withPauses(t, "ahead", 3, func(t *testing.T, s *sim, n *simNode) {
		before := s.signIn(1, s.names...)
		n.clock.mu.Lock()
		n.clock.paused = -time.Hour
		n.clock.mu.Unlock()
		time.Sleep(noticed)

		s.nodes["n2"].down() // it has contradicted
		time.Sleep(noticed)
		n.down()
		before(session.ReasonAbsolute)
	})
}

func TestOrderDuringAPauseEndsOlderSessions(t *testing.T) {
	withPauses(t, "cut off", 3, func(t *testing.T, s *sim, n *simNode) {
		s.parts(map[string]int{n.name: 1})
		time.Sleep(time.Second)
		unknown := s.create(t, n.name, 1, time.Hour, 0)

		other := s.nodes["n1"]
		n.clock.pause(func() {
			time.Sleep(time.Second)
			_, err := other.engine.Raise(session.Cutoff{Origin: other.engine.self,
				Before: session.OriginTime(other.clock.Boot()), End: session.End{Reason: session.ReasonCutoff}})
			if err != nil {
				t.Error(err)
			}
			time.Sleep(pauseLength)
		})

		s.parts(nil)
		time.Sleep(noticed)
		s.want(unknown, session.ReasonCutoff)
	})
}

func TestSignInAcrossAPauseGetsItsFullTime(t *testing.T) {
	withPauses(t, "one", 2, func(t *testing.T, s *sim, n *simNode) {
		began := session.OriginTime(n.clock.Boot())
		s.pause(n.name)
		time.Sleep(noticed)

		v, err := n.table.Create(session.Session{Key: session.Key{1}, Identity: session.Identity{Subject: "slow"},
			Born: began, IdleTimeout: pauseLength / 2}, pauseLength)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(noticed)
		s.want(v, admitted)
	})
}
