// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"context"
	"errors"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Cut ends one connection, cancels its running statements, and tells the client why. Its session goes on. Cut shuts
// the gate first, and waits neither for the database nor for the client.
func (t *Terminator) Cut(ctx context.Context, c *session.Connection, why error) {
	j := t.shutConnection(c, why)
	if j == nil {
		return
	}

	t.destroy(context.WithoutCancel(ctx), destruction{job: j, sockets: t.begin(j)})
	t.awaitClients(j)
}

// CutAndProve is Cut, and waits for the same proof as Wait. The outcome's Ending has only the session and c.
func (t *Terminator) CutAndProve(ctx context.Context, c *session.Connection, why error) (Outcome, error) {
	return t.StartCut(c, why)(ctx)
}

// StartCut is CutAndProve in two steps. It shuts the gate, and does not block. Wait can be called many times.
func (t *Terminator) StartCut(c *session.Connection, why error) (wait func(context.Context) (Outcome, error)) {
	j := t.shutConnection(c, why)
	if j == nil {
		return func(context.Context) (Outcome, error) {
			return Outcome{}, errors.New("the agent is being upgraded; try again")
		}
	}

	go t.carryOut(context.Background(), j) // Settle waits for it
	return j.wait
}

// shutConnection shuts the gate of one connection, and makes its job. It returns nil if the terminator has retired.
func (t *Terminator) shutConnection(c *session.Connection, why error) *job {
	if t.gate.retired.Load() {
		return nil // the next process has the same limits, and asks policy again
	}

	j := &job{cut: true, why: why, began: t.Clock.Boot(), done: make(chan struct{}), repeated: c.Cause() != ""}
	if !j.repeated {
		c.SetCause(session.ReasonOf(why))
		t.reportCut(c, why)
	}
	t.moveDeadline(c, session.ConnectionEnd{At: j.began, Why: why})
	shut := t.Clock.Boot()

	if t.Table != nil {
		j.Session, _ = t.Table.Latest(c.Session())
	}
	j.Conns = []*session.Connection{c}
	j.outcome = Outcome{Ending: j.Ending, Shut: shut, Late: shut.Sub(j.began)}
	t.expectCancels(j)
	t.mu.Lock()
	t.unfinished[j] = struct{}{}
	t.mu.Unlock()
	return j
}

func (t *Terminator) reportCut(c *session.Connection, why error) {
	t.Observer.Cutting(c, why)
}

// finishCut reports the outcome of a cut.
func (t *Terminator) finishCut(j *job) {
	c := j.Conns[0]
	if t.Destroy != nil && !j.outcome.Verified {
		t.Log.Error("connection not closed", "session", c.Session(), "connection", c.ID, "error", j.outcome.Err)
		c.Relay.Abort()
	}
	if len(j.cancels) > 0 && !j.repeated {
		t.Observer.StatementsCut(c, j.outcome.Statements)
	}
}
