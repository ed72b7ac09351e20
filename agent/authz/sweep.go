// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
)

var (
	// ErrNoAnswerYet is in the result of Sweep.EngineFailures for an engine that is only slow.
	ErrNoAnswerYet = errors.New("it hasn't responded yet")
	errNotKnownYet = errors.New("not known yet: the policy engine hasn't responded")
)

// Ending is a connection or a request that a Sweep has ended, or about which a policy engine has not decided.
type Ending struct {
	Session    session.Session
	Connection *session.Connection // nil for a request
	Request    *OpenRequest        // nil for a connection
	Why        error
	Undecided  bool // it is still open
}

// Sweep applies policy to all open connections and requests, and reports what that ends. Call Start once, and then
// Wait. The other methods are safe for concurrent use.
type Sweep struct {
	authorizer *Authorizer
	// endOf returns the end that the review has given to a connection.
	endOf func(*session.Connection) session.ConnectionEnd

	// What was open and not about to end, before the review.
	conns    map[*session.Connection]session.Session
	requests map[*OpenRequest]session.Session

	before, engines *opa.Engines // at NewSweep, and at Start

	running sync.WaitGroup
	done    chan struct{}
	waiting sync.Map // has the names of the services whose engines are being asked
	failed  sync.Map // has the error of each service whose engine does not work
}

// NewSweep notes what is open. Call it before a new policy is put into use, and Start afterwards.
func (a *Authorizer) NewSweep() *Sweep {
	s := &Sweep{authorizer: a, endOf: (*session.Connection).End, done: make(chan struct{}), before: a.engines.Load(),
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
	s.before = a.engines.Load()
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

	s.engines = a.engines.Load()
	byService := map[string]subjects{}
	for _, name := range s.engines.Services() { // also those with nothing open
		byService[name] = subjects{}
		s.waiting.Store(name, true)
	}
	for of, id := range a.subjectsOf(s.noteOpen(), nil) {
		name := servicename.Key(of.service)
		if byService[name] == nil {
			byService[name] = subjects{}
		}
		byService[name][of] = id
	}

	for name, all := range byService {
		asking := new(sync.WaitGroup)
		a.review(ctx, all, afterChange, asking)
		if s.engines.Has(name) {
			s.running.Go(func() { s.await(ctx, name, asking) })
		} else {
			s.running.Go(asking.Wait) // a later reload may have added an engine
		}
	}

	go func() {
		s.running.Wait()
		close(s.done)
	}()
}

// await waits for the answers of a service's engine, and notes whether the engine works.
func (s *Sweep) await(ctx context.Context, service string, asking *sync.WaitGroup) {
	asking.Wait()
	err := s.engines.Check(ctx, service, s.before)
	if ctx.Err() != nil {
		return // answers may be missing
	}

	if err != nil {
		s.failed.Store(service, err)
	}
	s.waiting.Delete(service)
}

// Done is closed when no engine is being asked any more.
func (s *Sweep) Done() <-chan struct{} { return s.done }

// Wait waits for Done.
func (s *Sweep) Wait() { <-s.done }

// EngineFailures returns, by service, the errors of the engines that have failed or have yet to answer.
func (s *Sweep) EngineFailures() map[string]error {
	all := map[string]error{}
	for key := range s.waiting.Range { // first, because an answer can arrive meanwhile
		name := key.(string)
		all[name] = cmp.Or(s.engines.Failure(name), ErrNoAnswerYet)
	}
	for name, err := range s.failed.Range {
		all[name.(string)] = err.(error)
	}

	for key, err := range maps.Clone(all) { // only a namesake's failure needs the key
		if plain := servicename.Plain(key); all[plain] == nil {
			delete(all, key)
			all[plain] = err
		}
	}
	return all
}

// Endings returns what policy has ended so far, and what is open although its engine has given no decision.
func (s *Sweep) Endings() (list []Ending) {
	waiting := map[any]bool{} // first, because an answer can arrive meanwhile
	for name := range s.waiting.Range {
		waiting[name] = true
	}
	addOpen := func(e Ending, of subject, keys []permitKey) {
		e.Undecided = true
		e.Why = s.failureOf(of, keys)
		if e.Why == nil && len(keys) > 0 && waiting[servicename.Key(of.service)] {
			e.Why = errNotKnownYet
		}
		if e.Why != nil {
			list = append(list, e)
		}
	}

	now := s.authorizer.Clock.Boot()
	for c, owner := range s.conns {
		end := s.endOf(c)
		switch reason := session.ReasonOf(end.Why); {
		case !end.Reached(now):
			addOpen(Ending{Session: owner, Connection: c}, subjectOf(&owner, c.Service), permitsOf(s.engines, c))
		case reason == session.ReasonPolicy || reason == session.ReasonStepUp || reason == session.ReasonGrantRevoked:
			list = append(list, Ending{Session: owner, Connection: c, Why: end.Why})
		}
	}

	for r, owner := range s.requests {
		if why := r.ended.Load(); why != nil {
			list = append(list, Ending{Session: owner, Request: r, Why: *why})
		} else if s.engines.PerRequest(r.Service) {
			addOpen(Ending{Session: owner, Request: r}, r.subject(), []permitKey{{request: r}})
		}
	}
	return list
}

// failureOf returns nil, or why the engine has not renewed one of some permits, and what follows from that.
func (s *Sweep) failureOf(of subject, keys []permitKey) (err error) {
	s.authorizer.watches.read(of, func(w *watch) {
		for _, key := range keys {
			if p := w.permitLocked(key); p != nil {
				err = cmp.Or(err, p.failure)
			}
		}
	})
	if err == nil {
		return nil
	}

	revalidate, _ := s.engines.Timing(of.service)
	if revalidate.Every == 0 || revalidate.Grace == 0 {
		return fmt.Errorf("stays open because the grace period is unlimited: %s", Why(err))
	}
	return fmt.Errorf("closes after the %s grace period unless the engine responds: %s", revalidate.Grace, Why(err))
}

// Open returns the connections that were open before the review, with their sessions. Do not change the map.
func (s *Sweep) Open() map[*session.Connection]session.Session { return s.conns }
