// SPDX-License-Identifier: Apache-2.0

package tokenstore

import (
	"cmp"
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	maxRefreshes      = 8                // requests to one provider at the same time
	firstRefreshRetry = 30 * time.Second // doubles, up to Revalidation.Every
	stopTimeout       = 2 * time.Second  // for answers when the agent stops
)

// revalidateWhenDue revalidates the sessions of a provider as often as its configuration says. Each provider has its own workers, so that
// one that does not answer delays no other.
func (s *Store) revalidateWhenDue(ctx context.Context, p *openid.Provider) {
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.refreshed, p)
	}()
	var workers errgroup.Group
	defer func() { _ = workers.Wait() }() // workers return no error
	workers.SetLimit(maxRefreshes)
	for ctx.Err() == nil {
		changed := p.Changed()
		every := min(cmp.Or(p.Config().Revalidation.Every, time.Hour), time.Hour)
		select {
		case <-ctx.Done():
		case <-changed:
		case now := <-time.After(max(every/20, 50*time.Millisecond)):
			s.awaitMissing(p)
			for _, e := range s.claim(func(e *entry) bool { return e.Provider == p && !e.refreshing && e.isDue(now) }) {
				workers.Go(func() error {
					if ctx.Err() == nil {
						s.revalidate(ctx, e)
					} else {
						s.release(e) // the agent stops
					}
					return nil
				})
			}
		}
	}
}

// Revalidate asks the providers now about the sessions that which selects. When they have answered, it returns the number of sessions. A
// session that is being revalidated already is revalidated once more, because the provider may have answered too early, and is not counted.
// After ctx is done, providers have two seconds for each answer.
func (s *Store) Revalidate(ctx context.Context, which func(session.ID) bool) int {
	list := s.claim(func(e *entry) bool { return which(e.Session) })
	var workers errgroup.Group
	workers.SetLimit(maxRefreshes)
	for _, e := range list {
		workers.Go(func() error { s.revalidate(ctx, e); return nil })
	}
	_ = workers.Wait() // they return no error
	return len(list)
}

// CountPause brings all revalidations forward by a time in which the host's clock has stood still.
func (s *Store) CountPause(length time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.entries {
		e.paused += length
	}
}

// claim returns the entries that which selects, for the caller to revalidate. It marks those that another goroutine has claimed.
func (s *Store) claim(which func(*entry) bool) (list []*entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.entries {
		switch {
		case len(e.Tokens.Refresh) == 0 || !which(e):
		case e.refreshing:
			e.repeat = true
		default:
			e.refreshing, e.urgent = true, false
			e.paused = 0
			list = append(list, e)
		}
	}
	return list
}

// release ends a claim, unless the session must be revalidated once more.
func (s *Store) release(e *entry) (repeat bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	repeat = e.repeat && s.entries[e.Session] == e
	e.refreshing, e.repeat = repeat, false
	return repeat
}

// isDue reports whether it is time to revalidate a session. Sessions that began at the same time are due at different times.
func (e *entry) isDue(now time.Time) bool {
	r := e.Provider.Revalidation()
	switch {
	case r.Every == 0:
		return false
	case e.urgent:
		return true
	case e.failures > 0:
		return !now.Before(retryTime(r, e.confirmed, e.failed, e.failures))
	}
	return now.Sub(e.confirmed)+e.paused >= r.Every-r.Every/8*time.Duration(e.Session[0])/256
}

// retryTime returns when to ask a provider again that did not answer: when the grace time is over at the latest.
func retryTime(r openid.Revalidation, confirmed, failed time.Time, failures int) time.Time {
	next := failed.Add(min(firstRefreshRetry<<min(failures-1, 6), max(r.Every, time.Second)))
	if end := confirmed.Add(r.Timeout()); r.Timeout() > 0 && end.After(failed) && end.Before(next) {
		return end
	}
	return next
}

// revalidate revalidates a claimed session, and releases it.
func (s *Store) revalidate(ctx context.Context, e *entry) {
	for repeat := true; repeat; repeat = s.release(e) {
		s.refresh(ctx, e)
	}
}
