// SPDX-License-Identifier: Apache-2.0

package web

import "time"

// The kernel delivers the rest of an upload after its socket is closed. But if data arrives meanwhile, it sends a reset
// and drops that rest. With TLS or a connector, even the end of the application's stream is data. So such a socket
// stays open until the peer has acknowledged an accepted upload.

// deliveryCheck is the time between two looks at the socket. The kernel has no event for acknowledgements.
const deliveryCheck = 5 * time.Millisecond

// bytesAtRisk returns how much of a complete body would be in danger if the socket were closed now.
func (u *upload) bytesAtRisk() int {
	socket, ok := u.socket.Conn.(interface{ BytesAtRisk() int })
	if !ok || !u.complete.Load() {
		return 0
	}
	return socket.BytesAtRisk()
}

// underWay reports whether the body still needs its socket.
func (u *upload) underWay() bool { return u.sending.Err() == nil || u.bytesAtRisk() > 0 }

// awaitDelivery waits until no bytes are at risk. It returns false if the application pauses for too long, or if
// policy ends the request.
func (u *upload) awaitDelivery(maxPause time.Duration) bool {
	left := u.bytesAtRisk()
	moved := time.Now()

	for left > 0 && !u.ended.Load() && time.Since(moved) < maxPause {
		time.Sleep(deliveryCheck)

		if now := u.bytesAtRisk(); now != left {
			left = now
			moved = time.Now()
		}
	}
	return left == 0
}
