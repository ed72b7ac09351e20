// SPDX-License-Identifier: Apache-2.0

package gossip

import (
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Memberlist looks for something to gossip ten times a second, which is a quarter of the work of a node at rest. It has no
// setting against that. So its gossip goroutine waits in delegate.GetBroadcasts while there is no news.
//
// Memberlist does not tell when it has news of its own. But each is caused by a stream, a change of members, or a packet
// other than a plain probe. Should news be missed, the next probe carries it, and that ends the rest.

const (
	// gossipLimit is the room that only the gossip goroutine offers, and only if memberlist has no news of its own.
	gossipLimit = packetSize - 2
	// restAfter covers the time from a failed probe's second attempt, which opens a stream, to the suspicion.
	restAfter = probeInterval
)

// rest knows when gossip may pause. It is safe for concurrent use.
type rest struct {
	stirred atomic.Pointer[time.Time] // the last call of stir; nil until memberlist has started
	woken   chan struct{}             // has room for one
}

func newRest() *rest { return &rest{woken: make(chan struct{}, 1)} }

// stir notes that there may be news now or soon. It does not block.
func (r *rest) stir() {
	now := time.Now()
	r.stirred.Store(&now)
	wait.Wake(r.woken)
}

// calm reports whether the last call of stir was long ago.
func (r *rest) calm() bool {
	at := r.stirred.Load()
	return at != nil && time.Since(*at) > restAfter
}

// wait returns when stir was called lately, or done is closed.
func (r *rest) wait(done <-chan struct{}) {
	for r.calm() {
		select {
		case <-r.woken:
		case <-done:
			return
		}
	}
}

// Message types of memberlist's protocol.
const (
	pingMessage     = 0
	ackMessage      = 2
	checksumMessage = 12 // four bytes, then another message
)

// notePacket calls stir, unless a packet of memberlist is only a probe or its answer.
func (r *rest) notePacket(b []byte) {
	if len(b) > 5 && b[0] == checksumMessage {
		b = b[5:]
	}
	if len(b) == 0 || b[0] != pingMessage && b[0] != ackMessage {
		r.stir()
	}
}
