// SPDX-License-Identifier: Apache-2.0

package tcpstate

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitDeliveryGivesUpOnlyOnABlockedWriter(t *testing.T) {
	for name, c := range map[string]struct {
		state       State
		more, waits bool
	}{
		"all has arrived":       {},
		"the socket is closed":  {state: State{Closed: true, Unacknowledged: 1}, more: true},
		"the peer only writes":  {state: State{Unacknowledged: 1, PeerFull: true, Unread: Backlog}},
		"more is to be written": {more: true, waits: true},
		"the peer is a pager":   {state: State{Unacknowledged: 1, PeerFull: true, Unread: 10}, waits: true},
		"the network pauses":    {state: State{Unacknowledged: 1, Unread: Backlog}, waits: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			until := time.Now().Add(time.Minute)
			AwaitDelivery(func() (State, bool) {
				c.state.Closed = c.state.Closed || time.Now().After(until)
				return c.state, c.more
			})
			if waited := time.Now().After(until); waited != c.waits {
				t.Errorf("%s: waited: %t", name, waited)
			}
		})
	}
}

func TestDefaultPauseIsHalfAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lastPacket, ended := time.Now().Add(100*time.Minute), make(chan time.Duration)
		look := func() []State { return []State{{}, {Silence: max(time.Since(lastPacket), 0)}} }
		defer WatchPause(0, look, func() { ended <- time.Since(lastPacket) })()
		if after := <-ended; after < 30*time.Minute+probeInterval || after > 31*time.Minute {
			t.Errorf("ended after %v", after)
		}
	})
}
