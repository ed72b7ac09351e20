// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// The pause between two attempts doubles.
const (
	firstPause = time.Second
	maxPause   = time.Minute
)

// restAfter is how long Run goes on reading the files each second when it has no work. A process that has just ended can
// still hold the lock of its slots. Without a rest, these reads are a fifth of an idle agent's CPU time.
const restAfter = 10 * time.Second

// Errors of Config.Stop that change what happens next.
var (
	// ErrStillListed is a sign that the statement runs, so its Lifetime begins anew.
	ErrStillListed = errors.New("the server still lists the statement")
	// ErrNotTried says that nothing was sent, so the pause does not grow.
	ErrNotTried = errors.New("the server can't be queried right now")
	// ErrNotVisible says that nothing more can be done or learnt: there is no login, the upstream has closed the
	// connection by itself, and a cancel was delivered if the protocol has one. A server closes only when the statement
	// is over, but a balancer or a pooler does so earlier. The entry stays as a warning.
	ErrNotVisible = errors.New("the upstream closed the connection without responding")
)

// Explain returns the value for Entry.Why.
func Explain(err error) string {
	return err.Error() + phrase.LookForStatement + " on the server and stop it there"
}

// Stop tries again to stop the selected entries whose last attempt began before since. It waits until ctx is done at
// most, and returns the selected entries that may run, the oldest first. It calls which without a lock.
func (l *List) Stop(ctx context.Context, since session.Instant,
	which func(*session.Session, api.RunningStatement) bool) (cancelled int, running []api.RunningStatement) {
	selects := l.selector(which)
	if since != 0 {
		l.awaitEnding(selects)
	}
	l.listEnding(selects)
	selected := slices.DeleteFunc(l.entries(), func(e Entry) bool { return !selects(e) })

	for range 2 { // the first round can meet attempts that began too early
		for _, done := range l.tryAgain(ctx, selected, since) {
			select {
			case <-done:
			case <-ctx.Done():
			}
		}
	}
	if since != 0 {
		l.awaitFirstCancels(ctx, selected)
	}

	running = l.stillRunning(selected)
	if since != 0 {
		cancelled = l.countStopped(since, selects)
	}
	return cancelled, running
}

func (l *List) stillRunning(entries []Entry) (running []api.RunningStatement) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, e := range entries {
		if it := l.items[e.Key]; it != nil && !it.NotVisible {
			running = append(running, it.RunningStatement)
		}
	}
	slices.SortFunc(running, func(a, b api.RunningStatement) int { return a.Since.Compare(b.Since) })
	return running
}

// NotVisible returns the selected entries with ErrNotVisible. Call it after Stop, which can add some.
func (l *List) NotVisible(which func(*session.Session, api.RunningStatement) bool) (list []api.RunningStatement) {
	var all []Entry
	l.mu.Lock()
	for _, it := range l.items {
		if it.NotVisible {
			all = append(all, it.Entry)
		}
	}
	l.mu.Unlock()

	selects := l.selector(which)
	for _, e := range all {
		if selects(e) {
			list = append(list, e.RunningStatement)
		}
	}
	return list
}

func (l *List) selector(which func(*session.Session, api.RunningStatement) bool) func(Entry) bool {
	return func(e Entry) bool {
		l.findOwner(&e)
		return e.Key == overflowKey || e.Key == notVisibleKey || which(&e.Owner, e.RunningStatement)
	}
}

// awaitEnding gives the selected entries of Begin some time. An order just after a closed terminal would otherwise
// report a statement whose end is on its way.
func (l *List) awaitEnding(selects func(Entry) bool) {
	until := time.Now().Add(session.CancelTimeout / 2)
	for slices.ContainsFunc(l.allEnding(), selects) && time.Now().Before(until) {
		time.Sleep(5 * time.Millisecond)
	}
}

func (l *List) entries() (all []Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.refreshLocked()
	for _, it := range l.items {
		all = append(all, it.Entry)
	}
	return all
}

// tryAgain returns the attempts to wait for.
func (l *List) tryAgain(ctx context.Context, entries []Entry, since session.Instant) (attempts []chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, e := range entries {
		it := l.items[e.Key]
		if it == nil {
			continue
		}
		if it.tried < since {
			l.beginLocked(context.WithoutCancel(ctx), it) // a slow server still gets its cancel
		}
		if it.attempt != nil {
			attempts = append(attempts, it.attempt)
		}
	}
	return attempts
}

// beginLocked begins an attempt, unless one is under way or none is possible. A retry beside the first cancel would
// jump the queue of Turns.
func (l *List) beginLocked(ctx context.Context, it *item) {
	if it.isBeingStopped() || it.Target == nil || l.cfg.Stop == nil {
		return
	}

	it.attempt = make(chan struct{})
	it.tried = l.cfg.Clock.Boot()
	l.findOwner(&it.Entry)
	e := it.Entry
	go func() {
		cancelled, err := l.cfg.Stop(ctx, e)
		l.finish(it, cancelled, err)
	}()
}

func (l *List) finish(it *item, cancelled int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	defer close(it.attempt)
	it.attempt = nil
	if err == nil {
		l.endLocked(it.Key, cancelled)
		return
	}

	if errors.Is(err, ErrNotVisible) {
		e := it.Entry
		e.SetOutcome(err)
		l.updateLocked(e)
		return
	}

	it.Why = Explain(err)
	if !errors.Is(err, ErrNotTried) {
		it.pause = min(2*it.pause, maxPause)
		it.due = time.Now().Add(it.pause)
	}
	if errors.Is(err, ErrStillListed) && l.items[it.Key] == it {
		it.Until = time.Now().Add(Lifetime)
		l.saveLocked(it)
	}
}

// Run repeats attempts, and forgets entries that have expired, until ctx is done.
func (l *List) Run(ctx context.Context) error {
	firstSlot := l.slots.created
	for lastBusy := time.Now(); ; {
		l.tick(ctx)
		isAlone := l.cfg.Alone != nil && l.cfg.Alone()
		if isAlone {
			l.forgetDeadCancels()
		}
		if !isAlone || !l.isEmpty() { // another process could leave entries
			lastBusy = time.Now()
		}

		pause := firstPause
		var inserted <-chan struct{}
		if time.Since(lastBusy) >= restAfter {
			pause = maxPause
			inserted = l.inserted
		}

		select {
		case <-time.After(pause):
		case <-inserted:
		case <-firstSlot:
			firstSlot = nil
			l.markInUse()
		case <-ctx.Done():
			return nil
		}
	}
}

// forgetDeadCancels allows retries for entries whose process has gone during its first cancel.
func (l *List) forgetDeadCancels() {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, it := range l.items {
		if it.inherited {
			it.CancelUntil = time.Time{}
			it.Awaited = false
		}
	}
}

func (l *List) isEmpty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.items) == 0
}

func (l *List) tick(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()

	now := time.Now()
	l.forgetEndsLocked(now)
	if l.retired.Load() {
		return
	}

	l.refreshLocked()
	for _, it := range l.items {
		switch {
		case it.attempt != nil:
		case now.After(it.Until):
			l.removeLocked(it, Expired)
		case !now.Before(it.due):
			l.beginLocked(ctx, it)
		}
	}
}
