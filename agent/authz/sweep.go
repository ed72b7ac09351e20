// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"context"
	"sync"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/servicename"
)

// Ending is a connection or a request that a Sweep has ended.
type Ending struct {
	Session    session.Session
	Connection *session.Connection // nil for a request
	Request    *OpenRequest        // nil for a connection
	Why        error               // nil: the policy engine has not answered yet
}

// Sweep is ReviewAll with a report. Call Start once, and then Wait. The other methods are safe for concurrent use.
type Sweep struct {
	authorizer *Authorizer
	// endOf returns the end that the review has given to a connection.
	endOf func(*session.Connection) session.ConnectionEnd

	// What was open and not about to end, before the review.
	conns    map[*session.Connection]session.Session
	requests map[*OpenRequest]session.Session

	running sync.WaitGroup
	done    chan struct{}
	waiting sync.Map // has the names of the services whose engines are being asked
}

// NewSweep notes what is open. Call it before a new policy is put into use, and Start afterwards.
func (a *Authorizer) NewSweep() *Sweep {
	s := &Sweep{authorizer: a, endOf: (*session.Connection).End, done: make(chan struct{}),
		conns: map[*session.Connection]session.Session{}, requests: map[*OpenRequest]session.Session{}}
	s.noteOpen()
	return s
}

// TrySweep runs a Sweep with a policy that is not put into use. It ends nothing. It asks the engines of that policy,
// and returns when they have answered or ctx is done.
func (a *Authorizer) TrySweep(ctx context.Context, p Policy) (*Sweep, error) {
	var ends sync.Map // the first end of each connection that was reached, because a real one is final
	b := a.shadow(func(c *session.Connection, end session.ConnectionEnd) {
		if end.Reached(a.Clock.Boot()) {
			ends.LoadOrStore(c, end)
		}
	})

	use, err := b.Prepare(p)
	if err != nil {
		return nil, err
	}
	use()
	defer b.CloseIdle()

	policy := *b.requests.Load()
	policy.engines = policy.engines.Trial(ctx, a.Clock, nil)
	b.decideBy(&policy)
	b.copyOpen(a)

	s := b.NewSweep()
	s.endOf = func(c *session.Connection) session.ConnectionEnd {
		stored, _ := ends.Load(c)
		end, _ := stored.(session.ConnectionEnd)
		return end
	}
	s.Start(ctx)
	s.Wait()
	return s, nil
}

func (s *Sweep) noteOpen() []liveConnection {
	a := s.authorizer
	now := a.Clock.Boot()

	live := a.liveConnections(session.Selector{All: true})
	for _, c := range live {
		if c.Cause() == "" && !c.End().Reached(now) {
			s.conns[c.Connection] = c.session
		}
	}

	for _, r := range a.OpenRequests() {
		owner, err := a.Table.ByKey(r.Key)
		if err == nil && r.ended.Load() == nil {
			s.requests[r] = owner
		}
	}
	return live
}

// Start applies the rules to all that is open, and begins to ask the engines. It does not wait for them.
func (s *Sweep) Start(ctx context.Context) {
	a := s.authorizer
	a.changes.note(a.Clock.Boot())

	byService := map[string]subjects{}
	for of, id := range a.subjectsOf(s.noteOpen(), nil) {
		name := servicename.Plain(of.service)
		if byService[name] == nil {
			byService[name] = subjects{}
		}
		byService[name][of] = id
	}

	for name, all := range byService {
		if a.engines.Load().Has(name) {
			s.waiting.Store(name, true)
		}

		asking := new(sync.WaitGroup)
		a.review(ctx, all, afterChange, asking)
		s.running.Go(func() {
			asking.Wait()
			if ctx.Err() == nil { // otherwise answers may be missing
				s.waiting.Delete(name)
			}
		})
	}

	go func() {
		s.running.Wait()
		close(s.done)
	}()
}

// Done is closed when no engine is being asked any more.
func (s *Sweep) Done() <-chan struct{} { return s.done }

// Wait waits for Done.
func (s *Sweep) Wait() { <-s.done }

// Endings returns what policy has ended so far, and the connections about which an engine has yet to answer.
func (s *Sweep) Endings() (list []Ending) {
	waiting := map[any]bool{} // first, because an answer can arrive meanwhile
	for name := range s.waiting.Range {
		waiting[name] = true
	}

	now := s.authorizer.Clock.Boot()
	for c, owner := range s.conns {
		end := s.endOf(c)
		switch reason := session.ReasonOf(end.Why); {
		case end.Reached(now) && (reason == session.ReasonPolicy || reason == session.ReasonStepUp):
			list = append(list, Ending{Session: owner, Connection: c, Why: end.Why})
		case !end.Reached(now) && waiting[servicename.Plain(c.Service)]:
			list = append(list, Ending{Session: owner, Connection: c})
		}
	}

	for r, owner := range s.requests {
		if why := r.ended.Load(); why != nil {
			list = append(list, Ending{Session: owner, Request: r, Why: *why})
		}
	}
	return list
}

// Open returns the connections that were open before the review, with their sessions. Do not change the map.
func (s *Sweep) Open() map[*session.Connection]session.Session { return s.conns }
