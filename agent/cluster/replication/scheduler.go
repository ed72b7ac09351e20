// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"sync"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/indexheap"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// scheduler runs tasks with peers when they are due. Safe for concurrent use; one goroutine calls run.
type scheduler struct {
	wake chan struct{}

	mu     sync.Mutex
	queue  indexheap.Heap[*dueTask]
	byPeer map[*peer]*dueTask
}

// dueTask is the next task with a peer.
type dueTask struct {
	peer  *peer
	due   session.Instant
	index int32 // in scheduler.queue
}

func (t *dueTask) Before(other *dueTask) bool { return t.due < other.due }
func (t *dueTask) Index() *int32              { return &t.index }

func newScheduler() *scheduler {
	return &scheduler{wake: make(chan struct{}, 1), byPeer: map[*peer]*dueTask{}}
}

// add schedules the task with a peer. If the peer has a task already, the earlier instant counts.
func (s *scheduler) add(p *peer, due session.Instant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.byPeer[p]
	switch {
	case t == nil:
		t = &dueTask{peer: p, due: due}
		s.byPeer[p] = t
		s.queue.Push(t)
	case due < t.due:
		t.due = due
		s.queue.Fix(t)
	default:
		return
	}
	if t.index == 0 {
		wait.Wake(s.wake)
	}
}

// take removes a task that is due, and returns its peer. If there is none, it returns nil and the instant of the next task, or zero.
func (s *scheduler) take(now session.Instant) (p *peer, next session.Instant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case len(s.queue) == 0:
		return nil, 0
	case s.queue[0].due > now:
		return nil, s.queue[0].due
	}
	t := s.queue.Pop()
	delete(s.byPeer, t.peer)
	return t.peer, now
}

// run calls do for each task that is due, until ctx is done. It drops tasks with peers that cannot be reached. do returns the instant of
// the next task with the peer, or zero.
func (s *scheduler) run(ctx context.Context, clock session.Clock, do func(p *peer, now session.Instant) session.Instant) {
	for {
		now := clock.Boot()
		p, next := s.take(now)
		switch {
		case p == nil:
			if !sleepUntil(ctx, clock, next, s.wake) {
				return
			}
		case ctx.Err() != nil:
			return
		case p.currentState().reachable():
			if next := do(p, now); next != 0 {
				s.add(p, max(next, now+1)) // after the other tasks that are due
			}
		}
	}
}
