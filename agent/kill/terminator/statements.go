// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
)

// StopStatements returns the selected statements that may still run although their connections have ended. First it
// tries again to stop those whose last attempt began before since, for session.CancelTimeout at most. Cancelled counts
// what these attempts have stopped. It calls which without a lock.
func (t *Terminator) StopStatements(ctx context.Context, since session.Instant,
	which func(*session.Session, api.RunningStatement) bool) (cancelled int, running []api.RunningStatement) {
	unsettled := t.awaitCancels(ctx, which)

	ctx, stop := context.WithTimeout(ctx, session.CancelTimeout)
	defer stop()
	cancelled, running = t.Statements.Stop(ctx, since, which)

	for _, s := range unsettled {
		same := func(r api.RunningStatement) bool { return r.Connection == s.Connection && r.Session == s.Session }
		if !slices.ContainsFunc(running, same) {
			running = append(running, s)
		}
	}
	return cancelled, running
}

// awaitCancels waits for the selected connections that are being ended: their statements are not in the list yet. It
// returns those for which it could not wait. A connection whose client has gone needs no wait: see
// statements.List.Begin.
func (t *Terminator) awaitCancels(ctx context.Context,
	which func(*session.Session, api.RunningStatement) bool) (unsettled []api.RunningStatement) {
	t.mu.Lock()
	jobs := slices.Collect(maps.Keys(t.unfinished))
	t.mu.Unlock()

	ctx, stop := context.WithTimeout(ctx, 2*session.CancelTimeout) // a job can wait in the queue first
	defer stop()
	for _, j := range jobs {
		for _, c := range j.Conns {
			if !c.Database {
				continue
			}
			e := j.entryOf(c, 1)
			if !which(&e.Owner, e.RunningStatement) {
				continue
			}

			_, _ = j.wait(ctx) // ctx can win against a job that is done
			select {
			case <-j.done:
			default:
				e.Why = "the connection is still being closed; run the command again"
				unsettled = append(unsettled, e.RunningStatement)
			}
		}
	}
	return unsettled
}

// entryOf describes the statements of one of the job's connections.
func (j *job) entryOf(c *session.Connection, count int) statements.Entry {
	e := statements.EntryOf(c)
	e.Owner = j.Session
	e.User = j.Session.Identity.Label()
	e.Count = count
	e.Why = statements.WhyUnreported
	e.Since = time.Now()
	e.Until = e.Since.Add(statements.Lifetime)
	return e
}
