// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// withoutBulks is the network of a node whose peers are of an earlier release.
type withoutBulks struct{ Network }

func (n withoutBulks) Request(ctx context.Context, to string, data []byte) ([]byte, error) {
	if kind, _, _ := openMessage(data, maxRequest); kind == wire.Kind_END_MANY {
		return nil, errUnknown
	}
	return n.Network.Request(ctx, to, data)
}

// createMany creates sessions at n0, each with a connection at n2.
func (s *sim) createMany(t *testing.T, n int) (ids []session.ID) {
	t.Helper()
	for i := range n {
		v := session.Session{Key: session.Key{byte(i), byte(i >> 8), 1}, Identity: session.Identity{Subject: "u"}}
		v, err := s.nodes["n0"].table.Create(v, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, v.ID)
		s.nodes["n2"].conns[v.ID] = 1
	}
	s.same(t, 20*time.Second)
	return ids
}

// announce ends sessions as a kill does.
func (n *simNode) announce(t *testing.T, ids []session.ID) {
	t.Helper()
	endings := n.table.EndNow(ids, session.End{Reason: session.ReasonKilled, By: "root"})
	defer n.engine.Announce(endings)()
	if err := n.table.Settle(endings); err != nil {
		t.Fatal(err)
	}
}

func (s *simStore) hasEnds(ids []session.ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !slices.ContainsFunc(ids, func(id session.ID) bool { return s.sessions[id].Ended == nil })
}

func TestLargeKillIsStoredAndReported(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	for name, older := range map[string]bool{"in one request": false, "by older nodes": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				s := newSim(t, 3, func(c *Config) {
					if older {
						c.Network = withoutBulks{c.Network}
					}
				})
				s.ready(t)
				n0, ids := s.nodes["n0"], s.createMany(t, 2*killWindow+1)
				s.nodes["n1"].store.takes(100 * time.Millisecond)
				before := n0.counts.Of(CountSent)
				n0.announce(t, ids)
				for _, r := range n0.engine.Kill(t.Context(), ids) {
					want := map[string]int{"n2": len(ids)}[r.Node]
					if r.Silent || !r.Verified || r.Destroyed != want || !s.nodes[r.Node].store.hasEnds(ids) {
						t.Errorf("%+v", r)
					}
				}
				if sent := n0.counts.Of(CountSent) - before; !older && sent > 10 {
					t.Errorf("%d packets were sent", sent)
				}
				s.same(t, 5*time.Second)
			})
		})
	}
}

func TestLargeKillReportsNoMoreThanItDid(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 3, nil)
		s.ready(t)
		n0, ids := s.nodes["n0"], s.createMany(t, minBulk)
		disk := s.nodes["n1"].store
		disk.mu.Lock()
		disk.broken = true
		disk.mu.Unlock()
		s.setDeaf("n2", true)
		n0.announce(t, ids)
		for _, r := range n0.engine.Kill(t.Context(), ids) {
			if !r.Silent || r.Verified || r.Acked != 0 {
				t.Errorf("%+v", r)
			}
		}
	})
}

// A node cannot end a session by its ID before it knows the session. It gets the whole end instead.
func TestLargeKillCoversSessionsThatANodeLacks(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 3, nil)
		s.ready(t)
		n0, ids := s.nodes["n0"], s.createMany(t, minBulk)
		s.setDeaf("n1", true)
		ids = append(ids, s.create(t, "n0", 7, time.Hour, 0).ID)
		time.Sleep(time.Second) // gossip is over, and the outbox pauses
		s.setDeaf("n1", false)
		n0.announce(t, ids)
		for _, r := range n0.engine.Kill(t.Context(), ids) {
			if r.Silent || !s.nodes[r.Node].store.hasEnds(ids) {
				t.Errorf("%+v", r)
			}
		}
	})
}

func TestConfirmWaitsForAnnouncements(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 3, nil)
		s.ready(t)
		n0, ids := s.nodes["n0"], s.createMany(t, minBulk)
		s.nodes["n1"].store.takes(time.Second)
		since := n0.clock.Boot()
		n0.announce(t, ids)
		if left := n0.engine.Confirm(t.Context(), since, session.Forever); len(left) > 0 || !s.nodes["n1"].store.hasEnds(ids) {
			t.Errorf("not confirmed by %v, or not stored", left)
		}
	})
}

// A request that stalls holds up neither the ends nor the comparisons with other nodes.
func TestStalledAnnouncementIsFollowedByItems(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 2, nil)
		s.ready(t)
		n0 := s.nodes["n0"]
		var ids []session.ID
		for i := range minBulk {
			v := session.Session{Key: session.Key{byte(i), byte(i >> 8), 1}, Identity: session.Identity{Subject: "u"}}
			v, err := n0.table.Create(v, time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, v.ID)
		}
		s.same(t, 20*time.Second)
		s.setDeaf("n1", true)
		n0.announce(t, ids)
		time.Sleep(100 * time.Millisecond)
		s.setDeaf("n1", false) // the request stays without an answer
		before := n0.counts.Of(CountSent)
		time.Sleep(500 * time.Millisecond)
		if sent := n0.counts.Of(CountSent) - before; sent < minBulk/32 { // a comparison can bring the ends too, by chance
			t.Errorf("%d packets cannot hold the items", sent)
		}
		if !s.nodes["n1"].store.hasEnds(ids) || n0.engine.bulks.Load() != 0 {
			t.Errorf("the node lacks ends, or %d requests still hold up comparisons", n0.engine.bulks.Load())
		}
	})
}

func TestRequestForTooManyEndsIsRefused(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 2, nil)
		s.ready(t)
		end := endMessage(&session.End{Reason: session.ReasonKilled, At: time.Now()})
		for n, want := range map[int]error{bulkSize: nil, bulkSize + 1: errMalformed} {
			request := encode(wire.Kind_END_MANY, &wire.EndMany{Ids: joinIDs(slices.Repeat([]session.ID{{1}}, n)), End: end})
			if _, err := s.nodes["n1"].engine.Serve("n0", request); !errors.Is(err, want) {
				t.Errorf("%d IDs: %v, want %v", n, err, want)
			}
		}
	})
}
