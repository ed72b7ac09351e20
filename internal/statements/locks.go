// SPDX-License-Identifier: Apache-2.0

package statements

import "time"

const (
	// MaxHold is the longest time for which locks are kept for cancels.
	MaxHold = 30 * time.Second
	// MaxStall is how long they are kept while no cancel makes progress. A login and a cancel take about ten round
	// trips, so this is enough for a server that is 300 ms away.
	MaxStall = 4 * time.Second
)

// LockHolder is a session.Canceller whose server may hold locks for an idle connection. Call its methods after Cancel has
// returned zero, and before Goodbye or Abort. They do not block.
type LockHolder interface {
	// InTransaction reports whether the connection is known to be in a transaction, or to have taken other locks.
	InTransaction() bool
	// KeepLocks makes the relay leave its upstream's socket open until free is called, or for MaxHold. It returns nil
	// if the server has no locks, or the socket is closed. The caller must still destroy the socket.
	KeepLocks() (free func())
}

// LockWaiter is a session.Canceller whose cancel can take longer than its report.
type LockWaiter interface {
	// AfterCancel calls f on another goroutine when the server has accepted the cancel, or the relay has given up.
	// Call it after Cancel has returned a number above zero.
	AfterCancel(f func())
}
