// SPDX-License-Identifier: Apache-2.0

package mongodb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/wait"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// Stopping an operation frees its locks and its place in a lock's queue, and a write that waited behind it then runs
// before its own killOp arrives. Age doesn't show who waits for whom, because a long write yields its lock and queues
// up again. So the cancels at one server share a login, and work in rounds:
//
//	wait for the other cancels -> list the operations -> killOp for the lowest rank -> repeat until all are gone

const (
	// gatherTime limits the wait for cancels that have begun, but have yet to call Stop.
	gatherTime = 500 * time.Millisecond
	// arrivalTime limits how long a request that has yet to reach the server holds up the other operations.
	arrivalTime = 150 * time.Millisecond
	// strangerTime is the same for the blocked operations of other connections, which another node may be canceling.
	strangerTime = 250 * time.Millisecond
	// exitTime is how long an operation may take to go after killOp. One that waits for a ticket only checks about
	// twice a second.
	exitTime = time.Second

	maxPause = 20 * time.Millisecond // between two rounds
)

var errNoAccount = fmt.Errorf("%w: add cancel_as to the service", wire.ErrNoLogin)

// Queue counts the cancels at an upstream that have begun and not returned, whether or not they've called Stop yet.
type Queue interface{ Len() int }

// Canceller stops operations at one upstream. It's safe for concurrent use.
type Canceller struct {
	queue Queue

	mu      sync.Mutex
	batches map[batchKey]*batch
	targets int // in all batches
}

// NewCanceller returns a Canceller. It only has a connection while it's stopping something.
func NewCanceller(queue Queue) *Canceller {
	return &Canceller{queue: queue, batches: map[batchKey]*batch{}}
}

type batchKey struct {
	server, user, password string
	tls                    bool
}

// batch has the cancels that share a login. They take turns running a round for all of them.
type batch struct {
	targets map[*target]bool // guarded by Canceller.mu

	turn   chan struct{} // has an element during a round, and guards the fields below
	server wire.Conn     // nil without a login
	pause  time.Duration
}

// target is one call of Stop. Until done is closed, batch.turn guards its variable fields.
type target struct {
	at      wire.Server
	backend wire.Backend
	done    chan struct{}
	err     error

	firstSeen time.Time // the first round that included it
	killedAt  time.Time
}

func (t *target) finish(err error) {
	if !wait.IsClosed(t.done) {
		t.err = err
		close(t.done)
	}
}

// Stop kills the operation of a connection, and waits until the server no longer lists it. It returns 0 if the
// operation had already finished.
func (c *Canceller) Stop(ctx context.Context, at wire.Server, b wire.Backend) (cancelled int, err error) {
	if b.Pooled {
		return 0, errRouter
	}
	account, err := at.CancelAs(ctx)
	switch {
	case account == nil:
		return 0, cmp.Or(err, errNoAccount)
	case b.ID == 0 || b.Server == "":
		return 0, fmt.Errorf("%w: %w", wire.ErrNoLogin, errUnidentified)
	}

	t := &target{at: at, backend: b, done: make(chan struct{})}
	key := batchKey{b.Server, account.Name, account.Password, b.TLS || at.TLS().Checked != nil}
	shared := c.join(key, t)
	defer c.leave(key, t)

	for !wait.IsClosed(t.done) {
		select {
		case shared.turn <- struct{}{}:
			c.takeTurn(ctx, key, shared, t)
		case <-t.done:
		case <-ctx.Done():
			return 0, fmt.Errorf("stop the operation: %w", ctx.Err())
		}
	}

	if t.err == nil && !t.killedAt.IsZero() {
		cancelled = 1
	}
	return cancelled, t.err
}

func (c *Canceller) join(key batchKey, t *target) *batch {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.batches[key] == nil {
		c.batches[key] = &batch{targets: map[*target]bool{}, turn: make(chan struct{}, 1)}
	}
	c.batches[key].targets[t] = true
	c.targets++
	return c.batches[key]
}

func (c *Canceller) leave(key batchKey, t *target) {
	c.mu.Lock()
	b := c.batches[key]
	delete(b.targets, t)
	c.targets--
	isLast := len(b.targets) == 0
	if isLast {
		delete(c.batches, key)
	}
	c.mu.Unlock()

	if isLast {
		b.logOut()
	}
}

// unfinished returns the targets of a batch, and whether all cancels in the queue have called Stop.
func (c *Canceller) unfinished(b *batch) (targets []*target, complete bool) {
	expected := c.queue.Len()

	c.mu.Lock()
	defer c.mu.Unlock()
	targets = slices.DeleteFunc(slices.Collect(maps.Keys(b.targets)), func(t *target) bool { return wait.IsClosed(t.done) })
	return targets, c.targets >= expected
}

// gather returns the targets for a round. If one is new, it first waits for the rest of the same kill.
func (c *Canceller) gather(ctx context.Context, b *batch) []*target {
	isNew := func(t *target) bool { return t.firstSeen.IsZero() }
	for until := time.Now().Add(gatherTime); ; {
		targets, complete := c.unfinished(b)
		if complete || !slices.ContainsFunc(targets, isNew) || time.Now().After(until) || !wait.For(ctx, time.Millisecond) {
			return targets
		}
	}
}

// takeTurn runs a round on behalf of a target, and gives up batch.turn.
func (c *Canceller) takeTurn(ctx context.Context, key batchKey, b *batch, own *target) {
	defer func() { <-b.turn }()
	if wait.IsClosed(own.done) || ctx.Err() != nil {
		return
	}

	err := b.connect(ctx, key, own)
	if err == nil {
		defer interruptWhenDone(ctx, b.server)()
		err = b.round(c.gather(ctx, b))
	}
	if err == nil {
		if !wait.IsClosed(own.done) {
			wait.For(ctx, b.pause)
			b.pause = min(2*b.pause+time.Millisecond/2, maxPause)
		}
		return
	}

	b.logOut()
	if errors.Is(err, errRestarted) {
		err = nil
	}

	// The others would fail in the same way, and could lock the account. But they may have more time left.
	if ctx.Err() == nil {
		for _, t := range c.gather(ctx, b) {
			t.finish(err)
		}
	}
	own.finish(err)
}

// interruptWhenDone makes I/O on a connection fail once ctx is done, until stop is called.
func interruptWhenDone(ctx context.Context, server wire.Conn) (stop func() bool) {
	_ = server.SetDeadline(time.Time{}) // these calls fail on a closed socket only
	return context.AfterFunc(ctx, func() { _ = server.SetDeadline(time.Now()) })
}

// connect logs in at the server of a target, unless the batch has a login. After an error, call logOut.
func (b *batch) connect(ctx context.Context, key batchKey, t *target) error {
	if b.server != nil {
		return nil
	}

	server, err := t.at.Dial(ctx)
	if err != nil {
		return err
	}
	b.server = server
	defer interruptWhenDone(ctx, server)()

	if key.tls {
		if _, err := server.StartTLS(); err != nil {
			return err
		}
	}
	greeting, err := call(server, hello())
	if err != nil {
		return fmt.Errorf("identify the server: %w", err)
	}
	if err := checkServer(greeting, t.backend); err != nil {
		return err
	}

	if err := logIn(server, &wire.Account{Name: key.user, Password: key.password}); err != nil {
		return fmt.Errorf("log in as %s: %w", key.user, err)
	}
	return nil
}

func (b *batch) logOut() {
	if b.server != nil {
		b.server.Close()
		b.server = nil
	}
}

// round finishes the targets whose operations are gone, and kills the operations whose turn has come.
func (b *batch) round(targets []*target) error {
	byConnection := map[uint32]*target{}
	for _, t := range targets {
		byConnection[t.backend.ID] = t
	}
	list, err := listOperations(b.server, slices.Collect(maps.Keys(byConnection)))
	if err != nil {
		return err
	}

	now := time.Now()
	operations := map[uint32]listed{}
	for _, op := range list {
		operations[op.connection] = op
	}
	for _, t := range targets {
		t.firstSeen = cmp.Or(t.firstSeen, now)
		op, isListed := operations[t.backend.ID]
		t.review(op, isListed, now)
	}

	due := dueOperations(list, byConnection, now)
	if err := killOperations(b.server, due); err != nil {
		return err
	}
	for _, op := range due {
		b.pause = 0
		t := byConnection[op.connection]
		t.killedAt = time.Now()
		t.at.NoteKill()
	}
	return nil
}

// review finishes a target if its operation is gone, or has outlasted its killOp.
func (t *target) review(op listed, isListed bool, now time.Time) {
	wasKilled := !t.killedAt.IsZero()
	isIdle := op.rank == unstarted

	// Before a killOp, only the response shows that an idle connection has already received its request.
	switch {
	case !isListed, isIdle && (wasKilled || t.at.Ended(0)):
		t.finish(nil)
	case wasKilled && now.Sub(t.killedAt) > exitTime, isIdle && now.Sub(t.firstSeen) > exitTime:
		t.finish(wire.ErrStillListed)
	}
}

// dueOperations returns the operations that can be killed without releasing another one, newest first.
func dueOperations(list []listed, targets map[uint32]*target, now time.Time) (due []listed) {
	lowest := inTransaction
	lowestStranger := inTransaction
	for _, op := range list {
		t := targets[op.connection]
		switch {
		case t == nil && op.isBlocked && op.connection != 0: // the server's own threads have no connection
			lowestStranger = min(lowestStranger, op.rank)
		case t == nil, wait.IsClosed(t.done):
		case op.rank != unstarted && t.killedAt.IsZero():
			lowest = min(lowest, op.rank)
			due = append(due, op)
		case op.rank == queued: // it's slow to go, but notices its killOp before it uses a ticket
		case !t.killedAt.IsZero(), now.Sub(t.firstSeen) < arrivalTime:
			lowest = min(lowest, op.rank)
		}
	}

	due = slices.DeleteFunc(due, func(op listed) bool {
		waitsForStranger := op.rank > lowestStranger && now.Sub(targets[op.connection].firstSeen) < strangerTime
		return op.rank > lowest || waitsForStranger
	})
	slices.SortFunc(due, func(a, b listed) int { return cmp.Compare(a.age, b.age) })
	return due
}
