// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// workers is the number of ends that are carried out at the same time. While the privileged process destroys the sockets of one
// session, it already gets the request for the next.
const workers = 4

// keepOutcome is how long Wait can be called after a session's end is verified.
const keepOutcome = time.Minute

// job is the end of one session, or of one connection.
//
//	queued -> cancel statements, tell the clients, destroy all other sockets
//	       -> wait for the cancels, free the locks, wait until the clients have closed -> queued -> destroy the rest, report
type job struct {
	session.Ending
	began   session.Instant // the deadline, or the instant of the call
	done    chan struct{}   // closed when outcome is complete
	outcome Outcome

	why      error // for the clients
	cut      bool  // the session goes on, and Number is zero
	repeated bool  // the connection was cut before
	timeout  bool  // the session has timed out

	cancelsBegun func() // see expectCancels
	locks        keptLocks

	begun   bool
	clients []*client       // that are being told
	cancels []*cancellation // of connections with running statements
	waiting atomic.Int32    // clients that have not closed, cancels that are not done, and kept locks
	resumed atomic.Bool     // queued for the second time
}

// client is a connection whose client is being told why it ends.
type client struct {
	*session.Connection
	told atomic.Bool
}

// ownedSocket is a socket of a connection.
type ownedSocket struct {
	session.Socket
	owner *session.Connection
	leg   session.Leg
}

// clientSocketOf also works while the connection is being registered. A cut can come that early.
func clientSocketOf(c *session.Connection) ownedSocket {
	socket, _ := c.Sockets()
	return ownedSocket{socket, c, session.ClientLeg}
}

// End is session.Observer.Ended. When it returns, no payload of the session passes. Run does the rest.
func (t *Terminator) End(e session.Ending) {
	if t.gate.retired.Load() {
		return
	}
	if e.OneOfMany { // a job would cost more than all that is left to do
		t.Observer.SessionEnded(Outcome{Ending: e, Err: t.gate.shut(e.Number), Verified: true})
		return
	}
	j := &job{Ending: e, began: t.Clock.Boot(), done: make(chan struct{})}
	j.why = &session.EndedError{ID: e.Session.ID, End: *e.Session.Ended}
	j.timeout = e.Session.Ended.Reason.Timeout()
	if j.timeout {
		j.began = min(j.began, e.Session.EndsAt()) // the kernel may have had an earlier deadline than the table
	}
	err := t.gate.shut(e.Number)
	shut := t.Clock.Boot()
	j.outcome = Outcome{Ending: e, Err: err, Shut: shut, Late: shut.Sub(j.began)}
	t.expectCancels(j)
	t.mu.Lock()
	if len(e.Conns) > 0 {
		t.enqueueLocked(j)
		t.pending[e.Number] = j
		t.unfinished[j] = struct{}{}
	} else {
		t.unused = append(t.unused, j)
	}
	t.mu.Unlock()
	t.wakeWorker()
}

func (t *Terminator) enqueueLocked(j *job) {
	if j.hasDatabase() {
		t.databases = append(t.databases, j)
	} else {
		t.queue = append(t.queue, j)
	}
}

// ShutAll stops the payload of all connections at once. No connection is admitted until the caller calls done. Before that, end
// all sessions in the table.
func (t *Terminator) ShutAll() (done func(), err error) {
	t.endingAll.Add(1)
	if t.Kernel != nil {
		err = t.Kernel.EndAll()
	}
	return func() { t.endingAll.Add(-1) }, err
}

// Wait returns the outcome of a session's end when it is verified. The session must have had connections.
func (t *Terminator) Wait(ctx context.Context, number uint64) (Outcome, error) {
	t.mu.Lock()
	j := t.pending[number]
	t.mu.Unlock()
	if j == nil {
		return Outcome{}, errors.New("this session isn't being terminated")
	}
	return j.wait(ctx)
}

func (j *job) wait(ctx context.Context) (Outcome, error) {
	select {
	case <-j.done:
		return j.outcome, nil
	case <-ctx.Done():
		return Outcome{}, ctx.Err()
	}
}

func (t *Terminator) wakeWorker() { wait.Wake(t.wake) }

// work carries out ends until ctx is done.
func (t *Terminator) work(ctx context.Context) error {
	for {
		if j := t.next(); j != nil {
			t.carryOut(ctx, j)
			continue
		}
		select {
		case <-t.wake:
		case <-ctx.Done():
			return nil
		}
	}
}

// next returns the job to do next, or nil.
func (t *Terminator) next() *job {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, from := range []*[]*job{&t.databases, &t.queue, &t.unused} {
		if len(*from) == 0 {
			continue
		}

		j := (*from)[0]
		(*from)[0] = nil
		*from = (*from)[1:]
		if len(t.databases)+len(t.queue)+len(t.unused) > 0 {
			t.wakeWorker()
		}
		return j
	}
	return nil
}

// goodbyeTimeout is how long clients may take to receive the reason.
const goodbyeTimeout = time.Second

// carryOut does the next step of a job.
func (t *Terminator) carryOut(ctx context.Context, j *job) {
	if !j.begun {
		t.destroyThen(ctx, j, t.begin(j), func() { t.awaitClients(j) })
		return
	}

	t.checkCancels(ctx, j)
	t.checkClients(ctx, j)
}

// begin cancels statements and tells clients. It returns the sockets to destroy at once.
func (t *Terminator) begin(j *job) []ownedSocket {
	j.begun = true
	j.outcome.Verified = true
	if t.Destroy != nil && !t.GateOpen() {
		j.outcome.addLayer(LayerGate)
	}

	j.waiting.Store(1)              // the job must not resume before awaitClients
	sockets := upstreamsOf(j.Conns) // before the relays close some
	relays := relaysOf(j.why, j.Conns...)
	upstreams := t.cancelStatements(j, relays, sockets)
	clients := t.tellClients(j, relays, j.why)
	t.freeLocksLater(j) // not sooner: a relay without its upstream cannot tell its client why
	return append(clients, upstreams...)
}

// awaitClients lets a job resume when its clients have closed and its cancels are done. It does not block.
func (t *Terminator) awaitClients(j *job) {
	if len(j.clients)+len(j.cancels)+len(j.locks.sockets) == 0 {
		t.finish(j)
		return
	}

	time.AfterFunc(max(goodbyeTimeout, session.CancelTimeout), func() { t.resume(j) })
	t.countDown(j)
}

// finish reports the outcome of a job.
func (t *Terminator) finish(j *job) {
	defer close(j.done)

	out := &j.outcome
	out.Took = t.Clock.Boot().Sub(j.began)
	if j.timeout && out.allGone() && !t.GateOpen() {
		// This process was stopped at the deadline. The gate was shut without it, and the sweep destroyed the sockets.
		out.Swept, out.Late, out.Took, out.Layers = true, 0, 0, []string{LayerGate, LayerSweep}
	}

	t.mu.Lock()
	delete(t.unfinished, j)
	t.mu.Unlock()

	if j.cut {
		t.finishCut(j)
		return
	}
	t.Observer.SessionEnded(j.outcome)
	if len(j.Conns) > 0 {
		time.AfterFunc(keepOutcome, func() { t.forget(j.Number) })
	}
}

func upstreamsOf(conns []*session.Connection) [][]session.Socket {
	sockets := make([][]session.Socket, len(conns))
	for i, c := range conns {
		sockets[i] = c.Upstreams()
	}
	return sockets
}

// tellClients makes the proxy tell the clients why their connections end. It returns the client sockets to destroy at once.
func (t *Terminator) tellClients(j *job, relays []session.Relay, why error) (now []ownedSocket) {
	for i, c := range j.Conns {
		told := &client{Connection: c}
		j.waiting.Add(1)
		if relays[i].Goodbye(why, func(ok bool) { told.told.Store(ok); t.countDown(j) }) {
			j.clients = append(j.clients, told)
		} else {
			j.waiting.Add(-1)
			now = append(now, clientSocketOf(c))
		}
	}
	return now
}

// countDown resumes the job when the last client has closed and the last cancel is done.
func (t *Terminator) countDown(j *job) {
	if j.waiting.Add(-1) == 0 {
		t.resume(j)
	}
}

// checkClients destroys the sockets of the clients that have not closed and of freed locks, and then finishes the job.
func (t *Terminator) checkClients(ctx context.Context, j *job) {
	owned := make([]ownedSocket, len(j.clients))
	for i, c := range j.clients {
		owned[i] = clientSocketOf(c.Connection)
	}

	if j.locks.meet() {
		owned = append(owned, j.locks.sockets...)
	} else {
		j.outcome.Listening += len(j.locks.sockets)
	}

	t.destroyThen(ctx, j, owned, func() {
		for _, c := range j.clients {
			if (c.told.Load() || c.Interrupted()) && j.outcome.Connections[c.Connection] == api.OutcomeGone {
				j.outcome.Connections[c.Connection] = api.OutcomeDestroyed
			}
		}
		t.finish(j)
	})
}

// resume queues a job for the second time.
func (t *Terminator) resume(j *job) {
	if j.resumed.Swap(true) {
		return
	}
	// Neither many cuts nor the disk, to which statements are written, may hold up the end of another session.
	if j.cut || j.mayLeaveStatements() {
		go t.carryOut(context.Background(), j)
		return
	}
	t.mu.Lock()
	t.queue = append(t.queue, j)
	t.mu.Unlock()
	t.wakeWorker()
}

func (t *Terminator) forget(number uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.pending, number)
}
