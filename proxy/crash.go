// SPDX-License-Identifier: Apache-2.0

package proxy

import "net"

// When this process dies, the kernel closes its sockets. A FIN would make half a stream look complete. So a socket is
// set to reset before its first payload, and set back just before a close that is meant to be normal. A normal close
// that skips the second step drops the data that the peer has not received yet.

// resetOnClose makes the last close of a socket send a reset, also at the death of this process.
func resetOnClose(tcp *net.TCPConn) {
	_ = tcp.SetLinger(0) // fails on a closed socket only
}

// deliverOnClose undoes resetOnClose.
func deliverOnClose(tcp *net.TCPConn) {
	_ = tcp.SetLinger(-1) // fails on a closed socket only
}

// deliverUnlessAborted is deliverOnClose for a socket of c. The reset of an abort stays.
func (c *conn) deliverUnlessAborted(tcp *net.TCPConn) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.cause == nil {
		deliverOnClose(tcp)
	}
}
