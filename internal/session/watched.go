// SPDX-License-Identifier: Apache-2.0

package session

import (
	"sync"
	"time"
)

// A connection is watched if its client reports the input at the user's computer. Its traffic then keeps the session
// alive only as a long statement or a transfer, because a forgotten program sends the same bytes as a used one.
const longStatement = 10 * time.Second

// WatchedState has the times that count for the session of a watched connection.
type WatchedState struct {
	Input Instant // the last input at the user's computer; never zero
	Work  Instant // of the last long statement or transfer, or zero
	Asked Instant // when the running statement began, or zero
}

// watched is the part of an Activity that only watched connections have.
type watched struct {
	mu sync.Mutex
	WatchedState
	timed bool // a timer will call checkStatement

	transfer BulkCounter
	judged   byteCounts // those that transfer has got, or must not get
}

// byteCounts has the payload of a connection so far.
type byteCounts struct {
	fromClient, fromUpstream uint64
}

// Watch makes the connection a watched one, whose user has last used the computer at a time. Call it before the
// connection is attached. The relay must follow the protocol: see Follow.
func (a *Activity) Watch(input Instant) {
	if input == 0 { // it would mean "not watched"
		input = -1
	}
	a.watched = &watched{Input: input}
}

// Watched reports whether Watch was called.
func (a *Activity) Watched() bool { return a.watched != nil }

func (w *watched) state() WatchedState {
	if w == nil {
		return WatchedState{}
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	return w.WatchedState
}

// lastWork returns the last time at which the connection had a long statement or a transfer, or zero.
func (s WatchedState) lastWork(now Instant) Instant {
	if s.runsLong(now) {
		return now
	}
	return min(s.Work, now)
}

func (s WatchedState) runsLong(now Instant) bool {
	return s.Asked != 0 && now.Sub(s.Asked) >= longStatement
}

// noteTransfer is called at each use, and reports whether that is part of a transfer. The bytes since a recent use count
// with it, because the rules for opaque data notice a download only now and then.
func (a *Activity) noteTransfer(previous, now Instant) bool {
	w := a.watched
	w.mu.Lock()
	defer w.mu.Unlock()

	total := byteCounts{a.BytesFromClient.Load(), a.BytesFromUpstream.Load()}
	if previous != 0 && now.Sub(previous) > BulkPeriod {
		w.judged = total
	}
	added := (total.fromClient - w.judged.fromClient) + (total.fromUpstream - w.judged.fromUpstream)
	isTransfer := w.transfer.Add(time.Duration(now), added)
	w.judged = total

	if isTransfer {
		w.Work = now
	}
	return isTransfer
}

// NoteFeed records that the last payload came from the server unasked. It is then no part of a transfer, even if
// requests on the same connection follow.
func (a *Activity) NoteFeed() {
	if w := a.watched; w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.judged.fromUpstream = a.BytesFromUpstream.Load()
	}
}

// noteStatement records that a statement has begun or ended.
func (a *Activity) noteStatement(running bool) {
	w := a.watched
	now := a.Now()
	w.mu.Lock()
	defer w.mu.Unlock()

	if !running {
		w.Work = w.lastWork(now)
		w.Asked = 0
		return
	}

	// No payload marks the moment at which a statement becomes long, and the table may not look again before the end.
	// One timer serves all statements of ten seconds, so quick ones cost nothing more.
	w.Asked = now
	if !w.timed {
		w.timed = true
		time.AfterFunc(longStatement, a.checkStatement)
	}
}

// checkStatement tells the table of a statement that has become long.
func (a *Activity) checkStatement() {
	w := a.watched
	now := a.Now()

	w.mu.Lock()
	isLong := w.runsLong(now)
	w.Work = w.lastWork(now)
	w.timed = w.Asked != 0 && !isLong
	if w.timed {
		const tick = 10 * time.Millisecond // of a coarse clock
		time.AfterFunc(longStatement-now.Sub(w.Asked)+tick, a.checkStatement)
	}
	w.mu.Unlock()

	if isLong {
		a.wakeIfDue()
	}
}

// mirror takes the state from the process that relays the connection. It reports whether there is new work.
func (w *watched) mirror(s WatchedState) (worked bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	worked = s.Work > w.Work
	s.Input = max(s.Input, w.Input) // reports reach only this process
	w.WatchedState = s
	return worked
}

// NoteInput records that somebody has used the computer of a session's watched connections to a service.
func (t *Table) NoteInput(id ID, service string, at Instant) {
	t.Touch(id, at)

	// The rest is for views, which show what keeps a session alive.
	for _, c := range t.currentConnectionsOf(id) {
		if w := c.Activity.watched; w != nil && c.Service == service && at != 0 {
			w.mu.Lock()
			w.Input = max(w.Input, at)
			w.mu.Unlock()
		}
	}
}
