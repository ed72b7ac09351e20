// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestQuorum(t *testing.T) {
	const within = 10
	q := newQuorum("a", []string{"a", "b", "c", "d", "e"}, nil, 1)
	answered := map[string]session.Instant{}
	count := func(now session.Instant) Majority {
		return q.count(now, within, func(node string) session.Instant { return answered[node] })
	}
	for _, st := range []struct {
		name     string
		now      session.Instant
		answered map[string]session.Instant
		states   map[string]MemberState
		want     Majority
	}{
		{"alone at first", 100, nil, nil, Majority{false, 1, 5, 1}},
		{"one answers", 101, map[string]session.Instant{"b": 100}, nil, Majority{false, 1, 5, 2}},
		{"two answer", 102, map[string]session.Instant{"b": 100, "c": 101}, nil, Majority{true, 102, 5, 3}},
		{"half of them, as a sixth is new", 103, map[string]session.Instant{"b": 102, "c": 102}, map[string]MemberState{"f": Alive}, Majority{false, 103, 6, 3}},
		{"it stops, and still counts", 103, map[string]session.Instant{"b": 102, "c": 102},
			map[string]MemberState{"f": Left}, Majority{false, 103, 6, 3}},
		{"it's no longer a member", 104, map[string]session.Instant{"b": 103, "c": 103}, nil, Majority{true, 104, 5, 3}},
		{"one is silent for a while", 113, map[string]session.Instant{"b": 112, "c": 103}, nil, Majority{true, 104, 5, 3}},
		{"and for too long", 120, map[string]session.Instant{"b": 119, "c": 109}, nil, Majority{false, 109, 5, 2}},
	} {
		q.update(st.states)
		answered = st.answered
		if m := count(st.now); m != st.want || q.get() != m {
			t.Errorf("%s: %+v, want %+v", st.name, m, st.want)
		}
	}
	q.forget("d")
	q.forget("e")
	if m := count(121); m != (Majority{true, 121, 3, 2}) {
		t.Errorf("after two were removed: %+v", m)
	}
	if m := newQuorum("a", nil, nil, 5).get(); !m.Have {
		t.Errorf("a single node has no majority of itself: %+v", m)
	}
}

func TestAllMembersCountFromThreeOn(t *testing.T) {
	for _, tc := range []struct {
		name   string
		others map[string]MemberState
		want   bool
	}{
		{"one of two stopped", map[string]MemberState{"b": Left}, true},
		{"one of three stopped", map[string]MemberState{"b": Left, "c": Alive}, true},
		{"two of three stopped", map[string]MemberState{"b": Left, "c": Left}, false},
		{"two of four stopped", map[string]MemberState{"b": Left, "c": Left, "d": Alive}, false},
		{"two of five stopped", map[string]MemberState{"b": Left, "c": Left, "d": Alive, "e": Alive}, true},
		{"three of five never seen", map[string]MemberState{"b": Dead, "c": Dead, "d": Dead, "e": Alive}, false},
	} {
		q := newQuorum("a", nil, nil, 1)
		q.update(tc.others)
		got := q.count(100, 10, func(node string) session.Instant {
			if tc.others[node] == Alive {
				return 100
			}
			return 0
		})
		if got.Have != tc.want {
			t.Errorf("%s: got %+v, want Have = %v", tc.name, got, tc.want)
		}
	}
}

// Strict services close their connections some time after Since. A new member must get that time to answer.
func TestMajorityLostByAJoinIsNotBackdated(t *testing.T) {
	never := func(string) session.Instant { return 0 }
	q := newQuorum("a", nil, nil, 1)
	q.count(1000, 10, never)

	q.update(map[string]MemberState{"b": Alive})
	if m := q.count(1001, 10, never); m.Have || m.Since != 1001 {
		t.Errorf("got %+v, want a loss at 1001", m)
	}
}

func TestMajorityLostByAReplacementIsNotBackdated(t *testing.T) {
	onlyB := func(node string) session.Instant { return map[string]session.Instant{"b": 999}[node] }
	q := newQuorum("a", []string{"b", "c"}, nil, 1)
	q.count(1000, 10, onlyB)

	q.forget("b")
	q.update(map[string]MemberState{"d": Alive})
	if m := q.count(1001, 10, onlyB); m.Have || m.Since != 1001 {
		t.Errorf("got %+v, want a loss at 1001", m)
	}
}

func TestMinorityIsReported(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var mu sync.Mutex
		var told []Majority
		s := newSim(t, 5, nil)
		s.ready(t)
		n4 := s.nodes["n4"]
		n4.down()
		n4.conf = func(c *Config) {
			c.Peers = []string{"n0", "n1", "n2", "n3"}
			hostOf(c).majority = func(m Majority) { mu.Lock(); told = append(told, m); mu.Unlock() }
		}
		n4.start()
		s.ready(t)
		s.parts(map[string]int{"n3": 1, "n4": 1})
		time.Sleep(time.Minute)
		if m := n4.engine.Majority(); m.Have || n4.clock.Boot().Sub(m.Since) < 59*time.Second || m.Known != 5 || m.Reachable != 2 {
			t.Errorf("%+v", m)
		}
		if !s.nodes["n0"].engine.Majority().Have {
			t.Error("the majority is none")
		}
		s.parts(nil)
		time.Sleep(3 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		if len(told) != 3 || !told[0].Have || told[1].Have || !told[2].Have {
			t.Errorf("reported %+v", told)
		}
	})
}

// Three of nine nodes are cut off during a kill and restart. Among themselves they must not become ready: none of them knows
// of the kill.
func TestRestartedMinorityIsNotReady(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 9, nil)
		s.ready(t)
		v := s.create(t, "n0", 1, time.Hour, 0)
		eventually(t, 10*time.Second, "all nodes know the session", s.lives(v))
		cut := []string{"n6", "n7", "n8"}
		s.parts(map[string]int{"n6": 1, "n7": 1, "n8": 1})
		if _, err := s.nodes["n0"].table.EndAll([]session.ID{v.ID}, session.End{Reason: session.ReasonKilled}); err != nil {
			t.Fatal(err)
		}
		for _, name := range cut {
			n := s.nodes[name]
			n.down()
			n.conf = func(c *Config) { c.Peers = []string{"n0", "n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8"} }
		}
		for _, name := range cut {
			s.nodes[name].start()
		}
		time.Sleep(time.Minute)
		for _, name := range cut {
			if e, _ := s.nodes[name].running(); e.Ready() {
				t.Errorf("%s is ready without the other nodes", name)
			}
		}
		s.parts(nil)
		s.ready(t)
		for _, name := range cut {
			if _, err := s.nodes[name].table.ByID(v.ID); err == nil {
				t.Errorf("%s is ready and accepts the session that was killed", name)
			}
		}
	})
}

// Regression test: two concurrent changes of the membership were reported in the wrong order. Strict services stayed
// suspended although there was a majority.
func TestMajorityIsReportedInOrder(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var mu sync.Mutex
		var last bool
		s := newSim(t, 3, func(c *Config) {
			if c.Timebase.Self().Node != "n0" {
				return
			}
			hostOf(c).majority = func(m Majority) {
				if !m.Have {
					time.Sleep(time.Millisecond) // gives the other change time to overtake this one
				}
				mu.Lock()
				defer mu.Unlock()
				last = m.Have
			}
		})
		s.ready(t)
		s.wait.Go(func() { s.parts(map[string]int{"n0": 1}) })
		time.Sleep(time.Millisecond / 2)
		s.parts(nil)
		time.Sleep(time.Second)
		mu.Lock()
		defer mu.Unlock()
		if have := s.nodes["n0"].engine.Majority().Have; !have || last != have {
			t.Errorf("last reported %v, but Majority returns %v", last, have)
		}
	})
}
