// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"errors"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

func freshCutoff(origin session.Origin, before session.OriginTime) session.Cutoff {
	return session.Cutoff{Issuer: "https://idp", Subject: "user1", Origin: origin, Before: before, Fresh: 2_000_000_000, End: session.End{Reason: session.ReasonProvider}}
}

func TestFreshOnTheWire(t *testing.T) {
	w := freshCutoff(originA, 99)
	it, err := encodeCutoff(&w)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := it.cutoff(); err != nil || got != w {
		t.Errorf("%+v, %v", got, err)
	}
	w.Fresh = 0
	if plain, err := encodeCutoff(&w); err != nil || plain.hash == it.hash {
		t.Errorf("to anti-entropy it is the same with and without: %v", err)
	}
	it.body = appendMessage(it.body, &wire.Cutoff{Fresh: 1 << 63}) // more than there is
	if got, err := it.cutoff(); err != nil || got.Fresh < 0 {
		t.Errorf("%+v, %v", got, err)
	}
}

// mustBeFresh checks that a node accepts user1 only if the provider reports a recent authentication.
func (n *simNode) mustBeFresh(t *testing.T, key byte) {
	t.Helper()
	for since, want := range map[int64]error{1_999_999_999: session.ErrNotFresh, 2_000_000_000: nil} {
		_, err := n.table.Create(session.Session{Key: session.Key{key}, Method: "browser",
			Identity: session.Identity{Issuer: "https://idp", Subject: "user1", AuthTime: time.Unix(since, 0)}}, time.Minute)
		if !errors.Is(err, want) {
			t.Errorf("%s, authenticated at %d: %v", n.name, since, err)
		}
	}
}

// A node that joins later learns of a cutoff that requires a fresh sign-in, also if no node knows the clock of the
// cutoff any more. The same holds for restarted nodes.
func TestNewNodesLearnFreshCutoffs(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 2, nil)
		s.ready(t)
		n0, n1 := s.nodes["n0"], s.nodes["n1"]
		if _, err := n0.engine.Raise(freshCutoff(n0.engine.self, session.OriginTime(n0.clock.Boot()))); err != nil {
			t.Fatal(err)
		}
		eventually(t, time.Second, "told", s.onAll(func(n *simNode) bool { return len(n.table.Cutoffs()) == 1 }))
		time.Sleep(time.Second)
		n1.mustBeFresh(t, 1)

		n2 := s.add("n2", nil)
		n2.start()
		s.ready(t)
		n2.mustBeFresh(t, 2)

		time.Sleep(time.Minute)
		for _, n := range []*simNode{n0, n1, n2} {
			n.down()
			n.clock.boot += time.Hour
		}
		n0.start()
		n1.start()
		n3 := s.add("n3", nil)
		n3.start()
		s.ready(t)
		for i, n := range []*simNode{n0, n1, n3} {
			n.mustBeFresh(t, byte(10+i))
		}
	})
}

// freshState returns a message with a freshCutoff.
func freshState(t testing.TB) []byte {
	t.Helper()
	cutoff := freshCutoff(originB, 99)
	it, err := encodeCutoff(&cutoff)
	if err != nil {
		t.Fatal(err)
	}
	it.number = 1
	w := newStateWriter(originB, 7, nil)
	w.add(&it)
	return w.message()
}
