// SPDX-License-Identifier: Apache-2.0

package stall

import (
	"net"
	"time"
)

// Conn returns a connection on which progress moves the deadline of SetDeadline, as it does for WithTimeout. It is for
// code that sets one deadline for a whole exchange.
func Conn(c net.Conn) net.Conn {
	w := &watch{apply: func(t time.Time) { _ = c.SetDeadline(t) }} // fails only on a closed connection
	return conn{c, watched{c, w}}
}

type conn struct {
	net.Conn
	watched watched
}

func (c conn) Read(p []byte) (int, error)  { return c.watched.Read(p) }
func (c conn) Write(p []byte) (int, error) { return c.watched.Write(p) }

func (c conn) SetDeadline(t time.Time) error {
	w := c.watched.watch
	w.mu.Lock()
	defer w.mu.Unlock()

	w.deadline = t
	w.timeout = time.Until(t)
	return c.Conn.SetDeadline(t)
}
