// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/replication/wire"
	"github.com/curfew-proxy/curfew/agent/session"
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
