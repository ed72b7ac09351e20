// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"math/rand/v2"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestScheduler(t *testing.T) {
	s := newScheduler()
	if p, next := s.take(1 << 40); p != nil || next != 0 {
		t.Fatalf("of an empty one: %v, %d", p, next)
	}
	due := map[*peer]session.Instant{}
	for range 100 {
		due[newPeer("n")] = session.Instant(1 + rand.IntN(50))
	}
	for p, at := range due { // the earliest counts, in whatever order they come
		s.add(p, at+session.Instant(rand.IntN(2)))
		s.add(p, at)
		s.add(p, at+session.Instant(rand.IntN(20)))
	}
	for last := session.Instant(0); len(due) > 0; {
		first := session.Instant(1 << 40)
		for _, at := range due {
			first = min(first, at)
		}
		if p, next := s.take(first - 1); p != nil || next != first {
			t.Fatalf("at %d: %v, next %d, want %d", first-1, p, next, first)
		}
		p, _ := s.take(first)
		if p == nil || due[p] != first || first < last {
			t.Fatalf("at %d: %v, which is due at %d", first, p, due[p])
		}
		delete(due, p)
		last = first
	}
	select {
	case <-s.wake:
	default:
		t.Error("run was not woken")
	}
}
