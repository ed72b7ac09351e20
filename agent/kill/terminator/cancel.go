// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
)

// sweepInterval is how often the privileged process sweeps.
const sweepInterval = time.Second

// cancellation is a relay's attempt to stop the running statements of its connection.
type cancellation struct {
	conn     *session.Connection
	relay    session.Relay
	running  int
	reported atomic.Pointer[session.Statements] // nil until the relay is done
	counted  atomic.Bool                        // its job no longer waits
	over     func()                             // locks no longer wait for it
}

// beginCancel makes a relay stop its running statements. It returns nil if there are none. Otherwise, done is called at
// most once, on another goroutine, when the relay reports.
func (t *Terminator) beginCancel(j *job, conn *session.Connection, of session.Relay, done func()) *cancellation {
	relay, ok := of.(session.Canceller)
	if !ok {
		return nil
	}
	c := &cancellation{conn: conn, relay: of, over: t.cancelling.extend(j.cause())}
	c.running = relay.Cancel(func(s session.Statements) {
		if c.reported.CompareAndSwap(nil, &s) {
			switch key := statements.KeyOf(conn); {
			case s.MayRun > 0:
			case c.counted.Load():
				t.Statements.End(key, s.Cancelled)
			case s.Cancelled > 0:
				t.Statements.NoteCounted(key, s.Cancelled)
			}
			c.over()
			done()
		}
	})
	if c.running == 0 {
		c.over()
		return nil
	}
	if waiter, ok := of.(statements.LockWaiter); ok {
		waiter.AfterCancel(t.cancelling.extend(j.cause()))
	}
	return c
}

// result returns the relay's report. Until the relay has finished, all statements may still run.
func (c *cancellation) result() session.Statements {
	if s := c.reported.Load(); s != nil {
		return *s
	}
	return session.Statements{MayRun: c.running}
}

// mayLeaveStatements reports whether a cancel of the job has failed, or is not done.
func (j *job) mayLeaveStatements() bool {
	return slices.ContainsFunc(j.cancels, func(c *cancellation) bool { return c.result().MayRun > 0 })
}

// cancelStatements begins to stop the running statements of a job. It returns the upstream sockets to destroy at once.
func (t *Terminator) cancelStatements(j *job, relays []session.Relay, upstreams [][]session.Socket) (now []ownedSocket) {
	done := func() { t.countDown(j) }
	var idle []int
	for i, conn := range j.Conns {
		j.waiting.Add(1)
		if c := t.beginCancel(j, conn, relays[i], done); c != nil {
			j.cancels = append(j.cancels, c)
		} else {
			j.waiting.Add(-1)
			idle = append(idle, i)
		}
	}
	j.cancelsBegun()

	for _, i := range idle {
		conn := j.Conns[i]
		if t.keepLocks(j, conn, relays[i], upstreams[i][0]) { // a database connection has only one
			continue
		}
		for _, s := range upstreams[i] {
			now = append(now, ownedSocket{s, conn, session.UpstreamLeg})
		}
	}
	return now
}

// checkCancels counts the statements of a job, and destroys the upstream sockets that were spared for their cancels. It
// counts first, because a connection pooler ignores a cancel that arrives after the destruction. A socket on which the
// relay waits for the end of a statement stays: it sends no payload, and the sweep takes it if the relay hangs.
func (t *Terminator) checkCancels(ctx context.Context, j *job) {
	out := &j.outcome
	var owned []ownedSocket
	var left []statements.Entry
	for _, c := range j.cancels {
		c.counted.Store(true)
		c.over()
		s := c.result()
		if s.MayRun > 0 {
			left = append(left, j.entryOf(c.conn, s.MayRun))
		}
		if s.Finished > 0 {
			t.Statements.NoteFinished(j.entryOf(c.conn, s.Finished))
		}
		out.Statements.Finished += s.Finished
		out.Statements.Cancelled += s.Cancelled
		out.Statements.MayRun += s.MayRun

		if s.MayRun > 0 && statements.Listens(c.relay) {
			out.Listening++
			continue
		}
		owned = append(owned, ownedSocket{c.conn.Upstream, c.conn, session.UpstreamLeg})
	}
	t.destroy(ctx, destruction{job: j, sockets: owned})

	for _, e := range left { // a relay lists them itself, unless it is late or silent
		t.Statements.Add(e, j.began)
	}
	if j.timeout && out.Late > sweepInterval {
		return // this process was stopped at the deadline, so the sweep came before the relays
	}
	for _, c := range j.cancels {
		if out.Connections[c.conn] == api.OutcomeGone { // the relay has reset the socket itself
			out.Connections[c.conn] = api.OutcomeDestroyed
		}
	}
}
