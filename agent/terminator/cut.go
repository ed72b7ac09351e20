// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"context"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
)

// Cut ends one connection, cancels its running statements, and tells the client why. Its session goes on. Cut shuts
// the gate first, and waits neither for the database nor for the client.
func (t *Terminator) Cut(ctx context.Context, c *session.Connection, why error) {
	if t.gate.retired.Load() {
		return // the next process has the same limits, and asks policy again
	}
	again := c.Cause() != "" // it can stay with its session, for statements that may still run
	if !again {
		c.SetCause(session.ReasonOf(why))
	}
	t.moveDeadline(c, session.ConnectionEnd{At: t.Clock.Boot(), Why: why})

	later := context.WithoutCancel(ctx)
	done := make(chan struct{})
	upstreams := c.Upstreams() // before the relay closes some
	relay := relaysOf(why, c)[0]
	cancel := beginCancel(c, relay, func() { close(done) })
	var now []session.Socket
	switch told := relay.Goodbye(why, func(bool) {}); {
	case told && t.Destroy != nil:
		time.AfterFunc(goodbyeTimeout, func() { t.destroyNow(later, c, c.Client) })
	case t.Destroy != nil:
		now = append(now, c.Client)
	case !told:
		c.Relay.Abort()
	}
	if cancel != nil {
		go t.finishCut(later, cancel, done, !again) // like the timer above, it ends after a fixed time
	} else if t.Destroy != nil {
		now = append(now, upstreams...)
	}
	if len(now) > 0 {
		t.destroyNow(ctx, c, now...)
	}
}

// finishCut destroys the upstream socket when a cancel is done or has timed out, and can report the statements.
func (t *Terminator) finishCut(ctx context.Context, c *cancellation, done <-chan struct{}, report bool) {
	select {
	case <-done:
	case <-time.After(session.CancelTimeout):
	}
	statements, finished := c.result()
	if t.Destroy != nil {
		t.destroyNow(ctx, c.conn, c.conn.Upstream)
	} else if !finished {
		c.conn.Relay.Abort()
	}
	if report && t.StatementsCut != nil {
		t.StatementsCut(c.conn, statements)
	}
}

func (t *Terminator) destroyNow(ctx context.Context, c *session.Connection, sockets ...session.Socket) {
	outcomes, err := t.Destroy(ctx, 0, sockets)
	if err != nil || !complete(outcomes) {
		t.Log.Error("connection not ended", "session", c.Session(), "connection", c.ID, "outcomes", outcomes, "error", err)
		c.Relay.Abort()
	}
}
