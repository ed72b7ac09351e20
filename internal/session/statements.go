// SPDX-License-Identifier: Apache-2.0

package session

import "time"

// CancelTimeout is the longest time for which a cancel delays the report of an end.
const CancelTimeout = time.Second

// Statements counts the database statements that were running when their connections were ended.
type Statements struct {
	Cancelled int // the database has stopped them
	MayRun    int // nothing shows that they have stopped
	Finished  int // they have ended without a cancel, and may have committed
}

// Canceller is a Relay that can stop the running statements of its connection. A database goes on with a statement when
// its client is gone, and commits it.
type Canceller interface {
	// Cancel begins to stop the running statements, and returns their number. No further statement is relayed. It does
	// not block. Call it before Goodbye or Abort.
	//
	// If the number is not zero, the relay resets the upstream socket itself, and then calls done on another goroutine,
	// after CancelTimeout at the latest. Leave that socket alone until then: a connection pooler ignores the cancel
	// request of a client that has gone. If statements may still run, the relay can keep the socket to hear their end.
	Cancel(done func(Statements)) (running int)
}

// Latest returns the session with an ID, or the last one that has taken over from it. It may have ended.
func (t *Table) Latest(id ID) (_ Session, known bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	e := t.byID[id]
	if e == nil || e.identity == nil { // a tombstone has no user
		return Session{ID: id}, false
	}
	return t.sessionLocked(t.latestLocked(e)), true
}
