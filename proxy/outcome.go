// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/internal/util/wait"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// The statements of a relay that has ended have one of three outcomes: over (nil), statements.ErrNotVisible, or
// "may run" (any other error). Without a login, only their connection can show more than the last. So the proxy lists
// them after a second, ends its own stream, and goes on listening while the server holds the connection.
// It does so only where wire.Traceable.Awaitable allows it.

const (
	// watchInterval is well below the time for which the kernel spares a held socket.
	watchInterval = session.CancelTimeout / 4
	// maxRestless is for how many of these intervals a server may go on sending after the agent has ended the connection.
	maxRestless = 8
)

func mayRun(outcome error) bool { return outcome != nil && outcome != statements.ErrNotVisible }

func (x *cancelWork) closedByUpstream() bool { return wait.IsClosed(x.server.heard) && x.server.closed }

// answer is what a server with transactions has said about the last statement since the cancel began.
type answer uint8

const (
	noTransactions answer = iota
	unanswered
	failed
	succeeded // it was faster than the cancel, or has caught it
)

func (x *cancelWork) answer() answer {
	got := noTransactions
	x.server.relay.talk.askTransactional(func(t wire.Transactional) {
		switch {
		case !wait.IsClosed(x.server.heard) || !x.server.over:
			got = unanswered
		case t.Succeeded():
			got = succeeded
		default:
			got = failed
		}
	})
	return got
}

// outcome returns what is known now.
func (x *cancelWork) outcome() (cancelled int, err error) {
	tried := wait.IsClosed(x.tried)
	switch {
	case tried && x.err == nil:
		return x.cancelled, nil
	case wait.IsClosed(x.server.heard) && x.server.over:
		// The server's error can arrive long before the cancel that caused it is confirmed.
		if !tried && x.server.cancelSent.Load() && x.answer() == failed {
			return 1, nil
		}
		return 0, nil
	case !tried:
		return 0, errSlowCancel
	}
	return 0, orNotVisible(x.err, x.closedByUpstream())
}

// findOutcome reports and lists the statements, and resets the upstream's socket. Patient is done if the agent ends
// the connection. Until then, nobody waits for the report.
func (r *relay) findOutcome(listening, patient context.Context) {
	x := &r.cancellation
	x.awaitCancel()
	r.awaitYoungerCancels()

	if _, err := x.outcome(); mayRun(err) {
		r.listOutcome(0, err)
		if !r.awaitServer(patient, x.server.CloseWrite) && r.isWorthListening() && listening.Err() == nil {
			x.report(0, err)
			// Don't wait for a slow cancel: until the stream ends, the server's own check can't prevent a commit.
			r.awaitServer(listening, func() { x.server.hangUp() })
			x.server.Disconnect()
			x.awaitCancel() // only the cancel knows whether it was the cause of an answer
		}
	}

	x.stopListening()
	x.server.Disconnect()
	resetArrived := r.repeatLostReset()

	isSlow := !wait.IsClosed(x.tried)
	cancelled, err := x.outcome()
	if err == nil && !resetArrived {
		err = errResetLost
	}
	cancelled = r.listOutcome(cancelled, err)
	if a := x.answer(); err == nil && cancelled == 0 && (a == succeeded || a == unanswered) && !wait.IsClosed(x.done) {
		x.result.Finished = x.running
	}
	if x.listed.Load() && patient.Err() != nil {
		cancelled = 0 // an order gets that count from the list
	}
	x.report(cancelled, err)

	if isSlow && mayRun(err) {
		<-x.tried
		r.listOutcome(x.outcome())
	}
}

// awaitYoungerCancels leaves the connection as it is while its cancel is in a long queue.
func (r *relay) awaitYoungerCancels() {
	x := &r.cancellation
	turn := x.server.turn
	if !turn.IsBehind() {
		return
	}

	if _, err := x.outcome(); mayRun(err) {
		r.listOutcome(0, err)
		x.report(0, err)
	}
	for turn.IsBehind() && r.proxy.cfg.Clock.Boot().Sub(x.began) < statements.MaxHold {
		select {
		case <-turn.Passed():
		case <-time.After(watchInterval):
		}
	}
	x.awaitCancel()
}

func (r *relay) isWorthListening() bool {
	return r.cancellation.listens && r.talk.awaitable(wait.IsClosed(r.cancellation.tried))
}

// isResetDue reports whether listening has turned out to be unsafe after the report.
func (r *relay) isResetDue() bool { return wait.IsClosed(r.cancellation.done) && !r.isWorthListening() }

func (x *cancelWork) awaitCancel() {
	select {
	case <-x.tried:
	case <-time.After(session.CancelTimeout):
	}
}

// awaitServer ends the stream to the server, which makes some servers stop. It then waits until the connection can show
// nothing more. It returns false if ctx is done first.
func (r *relay) awaitServer(ctx context.Context, endStream func()) bool {
	x := &r.cancellation
	backend := r.talk.backend()
	pooled := backend != nil && backend.Pooled

	for tried := x.tried; ctx.Err() == nil; {
		if tried == nil || !pooled { // a pooler ignores the cancel of a client that has gone
			endStream()
		}

		select {
		case <-tried:
			if x.err == nil || r.isResetDue() {
				return true
			}
			if x.listed.Load() && !wait.IsClosed(x.server.heard) {
				r.proxy.cfg.Statements.CancelFailed(statements.KeyOf(r.record), x.err)
			}
			tried = nil
		case <-x.server.heard:
			return true
		case <-ctx.Done():
		}
	}
	return wait.IsClosed(x.server.heard)
}

// watchHeld keeps the sweep from the upstream's socket, until listening is done or has lost its use.
func (r *relay) watchHeld(listening, patient context.Context) {
	x := &r.cancellation
	defer x.stopListening()

	for restless := 0; restless < maxRestless; {
		if !wait.For(listening, watchInterval) {
			return
		}

		x.server.closeIfPostponed()
		x.server.use(func(fd int) {
			if renew := r.record.RenewHold; renew != nil && patient.Err() != nil {
				_ = renew(fd) // if a sweep was faster, listen notices that
			}

			// Only a reset stops a server that keeps sending, or that has not got the end of the stream.
			state := tcpstate.OfDescriptor(fd)
			if wait.IsClosed(x.done) && (state.SinceData < watchInterval || state.Unacknowledged > 0) {
				restless++
			}
		})
		if x.listed.Load() && !r.proxy.cfg.Statements.Renew(statements.KeyOf(r.record)) {
			return
		}
	}
}

// report sets the result, unless it is set.
func (x *cancellation) report(cancelled int, outcome error) {
	if wait.IsClosed(x.done) {
		return
	}

	if mayRun(outcome) {
		x.result.MayRun = x.running
	} else {
		x.result.Cancelled = cancelled
	}
	close(x.done)
}

func (r *relay) runningEntry(outcome error) statements.Entry {
	x := &r.cancellation
	e := r.entry(r.talk.backend(), x.closedByUpstream())
	e.Count = x.running
	e.Awaited = !x.listed.Load() || outcome == errSlowCancel
	e.SetOutcome(outcome)
	if outcome == errSlowCancel {
		e.CancelUntil = time.Now().Add(statements.MaxHold + r.cancelTimeout()) // it may wait in a queue first
	}
	return e
}

// listOutcome returns the number of cancelled statements, of which the list may know more.
func (r *relay) listOutcome(cancelled int, outcome error) int {
	x := &r.cancellation
	switch list := r.proxy.cfg.Statements; {
	case outcome == nil:
		if x.answer() == succeeded {
			list.NoteKill(statements.KeyOf(r.record), 0) // a kill has come too late
		}
		return list.End(statements.KeyOf(r.record), cancelled)
	case x.listed.Load():
		list.Update(r.runningEntry(outcome))
	default:
		list.Add(r.runningEntry(outcome), x.began)
		x.listed.Store(true)
	}
	return cancelled
}
