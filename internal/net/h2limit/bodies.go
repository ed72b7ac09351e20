// SPDX-License-Identifier: Apache-2.0

package h2limit

import "time"

// A far client needs a large window, but the server announces its window before it knows the client. Data on the line
// costs no memory. So all clients get the large window, and a Conn limits only the data that waits for a handler.

// bodies counts the request data in the server's memory.
type bodies struct {
	free    int
	reserve func() (release func()) // nil: there is no limit

	unread    int    // bytes that the server has not yet returned to the connection's window
	announced bool   // the first WINDOW_UPDATE has passed; it returns nothing
	release   func() // nil without a reservation
}

// LimitBodies lets free bytes of request bodies wait for their handlers. Beyond that, Read waits until reserve has got
// memory for the rest of the window. Reserve returns nil if there is none. Neither function may block.
//
// Call it before the first Read. The connection's window must be larger than the initial one of the protocol.
func (c *Conn) LimitBodies(free int, reserve func() (release func())) {
	c.bodies = bodies{free: free, reserve: reserve}
}

// awaitMemory holds a DATA frame back for as long as a handler takes, as in HTTP/1.1. It returns false if the socket
// has been closed.
func (c *Conn) awaitMemory(length int) bool {
	for !c.admitData(length) {
		select {
		case <-c.changed:
		case <-time.After(closedPoll):
			if c.SetReadDeadline(time.Time{}) != nil {
				return false
			}
		}
	}
	return true
}

func (c *Conn) admitData(length int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	b := &c.bodies
	if b.unread >= b.free && b.reserve != nil && b.release == nil {
		b.release = b.reserve()
		if b.release == nil {
			return false
		}
	}

	b.unread += length
	return true
}

// windowUpdated notes a WINDOW_UPDATE of the server for the connection.
func (b *bodies) windowUpdated(increment int) {
	if b.announced {
		b.unread -= increment
	}
	b.announced = true

	if b.unread < b.free {
		b.endReservation()
	}
}

func (b *bodies) endReservation() {
	if b.release != nil {
		b.release()
		b.release = nil
	}
}

// close also keeps a last Read from making a reservation that nothing would end.
func (b *bodies) close() {
	b.endReservation()
	b.reserve = nil
}
