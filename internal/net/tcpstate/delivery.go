// SPDX-License-Identifier: Apache-2.0

package tcpstate

import "time"

const (
	// Backlog is less than a full receive buffer. A peer that has sent so many unread bytes may be blocked in a write.
	Backlog = 32 << 10
	// blockedPatience is how long such a peer may take to read.
	blockedPatience = 2 * time.Second
)

// AwaitDelivery returns when a reset of a socket would lose nothing: the peer has acknowledged all data, or the socket
// is closed. Look returns the socket's state, and whether the caller still has data to write.
//
// It also returns if the peer writes and does not read, because only the reset can end that write.
func AwaitDelivery(look func() (s State, more bool)) {
	moved, queued := time.Now(), 0
	for pause := time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) { // the kernel has no event for this
		s, more := look()
		if !s.PeerFull || s.Unread < Backlog || s.Unacknowledged != queued {
			moved, queued = time.Now(), s.Unacknowledged
		}
		if s.Closed || s.Unacknowledged == 0 && !more || time.Since(moved) > blockedPatience {
			return
		}
		time.Sleep(pause)
	}
}
