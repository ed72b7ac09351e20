// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestPeerIsHeardOnlyAfterAComparison(t *testing.T) {
	const second = session.Instant(time.Second)
	p := newPeer("b")
	answer := func(at session.Instant) {
		p.endSilence(at, answerTimeout)
		p.noteAnswer(&wire.Clock{}, 0, at)
	}
	want := func(when string, at session.Instant) {
		t.Helper()
		if got := p.heardAt(); got != at {
			t.Errorf("%s: heard at %d, want %d", when, got, at)
		}
	}

	answer(1 * second)
	want("after a start", 0)
	p.roundCompleted(1*second, 2*second)
	answer(3 * second)
	want("after a comparison", 3*second)

	answer(60 * second)
	want("after a silence", 0)
	p.roundCompleted(4*second, 61*second)
	want("after a comparison from before the silence", 0)
	p.roundCompleted(61*second, 62*second)
	want("after a new comparison", 61*second)
}

// A peer's first answer often arrives during the first comparison. If that one fails, it must not be repeated at once,
// because comparisons with other peers would wait. If it succeeds, it began too early to count as news.
func TestFirstAnswerDuringAComparison(t *testing.T) {
	const began, answered, ended = 1, 2, 3

	hanging := newPeer("hanging")
	hanging.endSilence(answered, time.Second)
	hanging.roundFailed()
	if !hanging.isFailing() {
		t.Error("a failed comparison is repeated at once")
	}

	good := newPeer("good")
	good.endSilence(answered, time.Second)
	good.roundCompleted(began, ended)
	if good.heardAt() != 0 || !good.appeared {
		t.Errorf("heard at %d, comparison due: %t; want 0 and true", good.heardAt(), good.appeared)
	}
}

func TestFirstAnswerAfterAFailedComparison(t *testing.T) {
	p := newPeer("late")
	p.roundFailed()
	p.endSilence(1, time.Second)
	if p.isFailing() {
		t.Error("a peer that has come within reach waits for the retries")
	}
}
