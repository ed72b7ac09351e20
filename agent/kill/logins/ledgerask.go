// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/kill/hostlogins"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	// Each request costs a connector a new TLS handshake, so an old login is polled less often than a new one.
	minPoll = 30 * time.Second
	maxPoll = 10 * time.Minute
	// headStart lets a kill ask its hosts before Run does.
	headStart = 100 * time.Millisecond

	// keepDone is how long an ended login stays, for the reports of the kill.
	keepDone = time.Minute
	// lostAfter is how long a host may fail to answer before kills only warn about it. That lasts for keepLost.
	lostAfter = 24 * time.Hour
	keepLost  = 90 * 24 * time.Hour
)

// Run tells hosts about ends, drops the logins that they no longer have, and stores changes, until ctx is done.
func (l *Ledger) Run(ctx context.Context) error {
	var asking sync.WaitGroup
	defer l.flush()
	defer asking.Wait()

	for wait.For(ctx, headStart) {
		for h, entries := range l.takeDue() {
			asking.Go(func() { l.ask(ctx, h, entries, false, reaper.Patience) })
		}
		l.flush()

		var tick <-chan time.Time
		if !l.isEmpty() {
			tick = time.After(reviewEvery)
		}
		select {
		case <-ctx.Done():
		case <-l.wake:
		case <-tick:
		}
	}
	return nil
}

// takeDue drops the logins that are obsolete. It returns all logins on the connected hosts that are due for a request.
func (l *Ledger) takeDue() map[host][]*entry {
	l.mu.Lock()
	defer l.mu.Unlock()

	now := l.Clock.Boot()
	hosts := map[host][]*entry{}
	for _, e := range l.entries {
		if l.isObsoleteLocked(e) {
			l.dropLocked(e)
		} else {
			hosts[e.host()] = append(hosts[e.host()], e)
		}
	}

	for h, entries := range hosts {
		switch {
		case !slices.ContainsFunc(entries, func(e *entry) bool { return e.due <= now }):
			delete(hosts, h)
		case !l.Connectors.IsConnected(h.name, h.instance): // it stays due, for the moment that it returns
			delete(hosts, h)
			for _, e := range entries {
				l.failLocked(e, ErrSilent)
			}
		}
	}
	return hosts
}

func (l *Ledger) isObsoleteLocked(e *entry) bool {
	isPending := e.End != "" && !e.isDone()
	switch {
	case !e.SilentSince.IsZero() && l.Clock.Wall().Sub(e.SilentSince) > keepLost:
		return true
	case len(l.entries) > maxEntries/2 && (e.Empty && e.End == "" || e.failure != nil && l.isLostLocked(e)):
		return true
	}
	return !isPending && l.IsAbandoned(e.Service)
}

// ask sends the ends among some logins to their host, and applies its answers. Patience limits that, unless it is zero.
func (l *Ledger) ask(ctx context.Context, h host, entries []*entry, describe bool, patience time.Duration) {
	patience = cmp.Or(patience, reaper.Patience)
	asking, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	l.mu.Lock()
	began := l.Clock.Boot()
	queries := make([]dialout.LoginQuery, len(entries))
	for i, e := range entries {
		ends := e.End != "" && !e.isDone()
		queries[i] = dialout.LoginQuery{Label: e.Label, End: ends, Gently: e.End == endTerminate, Describe: describe || ends}
		e.due = began.Add(patience) // so that Run doesn't ask, too
	}
	l.mu.Unlock()

	var answers []hostlogins.State
	var err error
	for part := range slices.Chunk(queries, dialout.MaxLogins) {
		r := dialout.Request{Action: dialout.ActionLogins, Logins: part, Timeout: patience * 4 / 5}
		if answers, err = l.exchange(asking, h, r, answers); err != nil {
			break
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	for i, e := range entries {
		switch {
		case i < len(answers):
			l.applyLocked(e, queries[i], &answers[i], began)
		case began >= e.asked:
			l.failLocked(e, err)
		}
		l.scheduleLocked(e)
	}
}

// exchange sends one request, and appends the answers to it.
func (l *Ledger) exchange(ctx context.Context, h host, r dialout.Request,
	answers []hostlogins.State) ([]hostlogins.State, error) {
	from, err := l.Connectors.AskLogins(ctx, h.name, h.instance, r)
	if err != nil {
		return answers, err
	}

	for range r.Logins {
		var s hostlogins.State
		if dialout.Receive(from, dialout.MaxFromConnector, &s) != nil {
			return answers, ErrSilent
		}
		answers = append(answers, s)
	}
	return answers, nil
}

// applyLocked applies the answer to a query that was sent at began. Requests can overlap, and a connection can be newer
// than the answer.
func (l *Ledger) applyLocked(e *entry, q dialout.LoginQuery, s *hostlogins.State, began session.Instant) {
	now := l.Clock.Boot()
	isFinal := q.End && (s.Done || !s.Found)
	if began < e.asked && !isFinal {
		return
	}

	e.asked = began
	e.failure = nil
	e.isDirty = e.isDirty || !e.SilentSince.IsZero()
	e.SilentSince = time.Time{}

	wasDone := e.isDone()
	if q.Describe && s.Found && !wasDone {
		var outcome reaper.Outcome
		e.answer, outcome = s.Status(now)
		e.users = s.UnixUsers
		if q.End { // otherwise root has ended the login there, and its session can begin it again
			e.outcome = outcome
		}
	}

	switch {
	case s.Found:
	case q.End && !wasDone: // for example, the host has rebooted
		e.answer = reaper.Status{Login: e.answer.Login}
		e.outcome = reaper.Outcome{Done: now, Ended: e.outcome.Ended + e.outcome.Left, EndedList: e.outcome.EndedList}
	case e.End == "" && e.claimed < began, wasDone && now.Sub(e.outcome.Done) > keepDone:
		l.dropLocked(e)
	}

	isOver := e.isDone() && e.answer.SparedCount == 0 && e.answer.Lost == 0
	if isEmpty := isOver || s.Empty && e.claimed < began; isEmpty != e.Empty {
		e.Empty = isEmpty
		e.isDirty = true
	}
	if e.isDone() && !wasDone {
		l.finished()
	}
}

func (l *Ledger) failLocked(e *entry, err error) {
	e.failure = err
	if e.SilentSince.IsZero() {
		e.SilentSince = l.Clock.Wall()
		e.isDirty = true
	}
}

// scheduleLocked sets the time of the next request. The pauses grow while nothing changes.
func (l *Ledger) scheduleLocked(e *entry) {
	now := l.Clock.Boot()
	switch {
	case e.End != "" && !e.isDone() && errors.Is(e.failure, ErrSilent):
		e.due = now
	case e.End != "" && !e.isDone():
		e.due = now.Add(min(now.Sub(e.ending)/4, minPoll))
	default:
		e.due = now.Add(min(max(now.Sub(e.claimed)/2, minPoll), maxPoll))
	}
}

// isLostLocked reports whether a host that has failed is unlikely to answer again. The Ledger keeps trying anyway.
func (l *Ledger) isLostLocked(e *entry) bool {
	generation, isKnown := l.Connectors.Generation(e.host().name)
	return !isKnown || generation > e.Generation || errors.Is(e.failure, ErrUntracked) ||
		l.Clock.Wall().Sub(e.SilentSince) > lostAfter
}

// isWorthAskingLocked is false if a host isn't connected, and either it is lost or the login is empty. No kill waits
// for those.
func (l *Ledger) isWorthAskingLocked(e *entry) bool {
	if h := e.host(); l.Connectors.IsConnected(h.name, h.instance) {
		return true
	}

	l.failLocked(e, ErrSilent) // an answer takes that back
	return !e.Empty && !l.isLostLocked(e)
}
