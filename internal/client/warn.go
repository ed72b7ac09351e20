// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// warnBefore has the times before the end of a session at which users are warned, longest first.
var warnBefore = []time.Duration{session.WarnBefore, time.Minute}

const (
	minWatch   = time.Second      // between two requests for the state of the session
	watchRetry = 30 * time.Second // after a request without an answer
)

// DailyEndNote tells the user why a session cannot last longer.
const DailyEndNote = "all sessions expire at this time every day, even if extended; run `curfew login` afterward"

// Warning says that the user's session ends soon.
type Warning struct {
	Left     time.Duration
	Idle     bool // the session goes on if it is used
	DailyEnd bool // see api.Session
	// Unconfirmed means that the session ends because the provider does not confirm it.
	Unconfirmed bool
	// Person means that input at this computer counts as use, while a connection is open.
	Person bool
}

// String returns a sentence for the user.
func (w Warning) String() string {
	left := display.Countdown(w.Left)
	if w.Unconfirmed {
		return "your session expires in " + left + ", which will close its connections, " +
			"because the provider hasn't confirmed it; run `curfew extend` to renew it and keep them open"
	}
	if w.Idle && w.Person {
		return "your session expires in " + left +
			" due to inactivity: press a key while an application is connected, or run `curfew extend`; " + keepActiveHint
	}
	if w.Idle {
		return "your session expires in " + left + " due to inactivity: use it, or run `curfew extend`; " + keepActiveHint
	}
	if w.DailyEnd {
		return "your session expires in " + left + ", which will close its connections; " + DailyEndNote
	}
	return "your session expires in " + left +
		", which will close its connections; run `curfew extend` to renew it and keep them open"
}

// Watch calls warn 10 minutes and 1 minute before the user's session ends, until ctx is done. If the session was extended or used, it
// ends later, and so do the warnings. A sign-in begins a new session, which is watched, too.
func Watch(ctx context.Context, agent *Agent, warn func(Warning)) {
	watchSession(ctx, agent.Store, func(ctx context.Context) (api.Session, error) { return Status(ctx, agent) }, warn)
}

func watchSession(ctx context.Context, store *Store, status func(context.Context) (api.Session, error), warn func(Warning)) {
	var w watcher
	pause := minWatch // a short command needs no request
	for seen := store.observe(); seen.wait(ctx, pause); {
		seen = store.observe()
		sess, err := status(ctx)
		if pause = watchRetry; err == nil {
			pause = w.check(sess, warn)
		}
	}
}

// watcher decides when to warn.
type watcher struct {
	warned time.Duration // the last of warnBefore that was reached; 0: none
}

// check warns if it is time, and returns when to ask for the state of the session again. It relies on the time left that the agent
// reports, because the clock of this computer can be wrong.
func (w *watcher) check(sess api.Session, warn func(Warning)) time.Duration {
	left := sess.Left.Duration()
	if sess.Ended != nil || left <= 0 {
		w.warned = 0
		return watchRetry
	}
	unconfirmed := sess.Unconfirmed && sess.ConfirmedLeft <= sess.Left
	idle := !unconfirmed && sess.IdleTimeout != 0 && left < sess.DeadlineLeft.Duration()-time.Second
	limit := sess.Deadline.Sub(sess.Created)
	if idle {
		limit = sess.IdleTimeout.Duration()
	}
	reached, next := time.Duration(0), left
	for _, before := range warnBefore {
		switch {
		case before > limit/2 && !unconfirmed: // a short session would begin with a warning
		case left <= before:
			reached = before
		default:
			next = min(next, left-before)
		}
	}
	if reached != 0 && (w.warned == 0 || reached < w.warned) {
		warn(Warning{Left: left, Idle: idle, DailyEnd: sess.DailyEnd, Unconfirmed: unconfirmed,
			Person: lastTunnelWatched.Load()})
	}
	w.warned = reached
	if confirmed := sess.ConfirmedLeft.Duration(); confirmed > 0 { // the next confirmation may not come
		next = min(next, max(confirmed-warnBefore[0], min(confirmed/4, time.Minute)))
	}
	return max(next, minWatch)
}
