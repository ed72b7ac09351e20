// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/curfew-proxy/curfew/agent/host/memory"
	"github.com/curfew-proxy/curfew/internal/session"
)

// maxBatch is how many cuts share one request to the privileged process. A kill can wait behind such a request, which
// takes a few milliseconds.
const maxBatch = 128

// destruction is some sockets of a job, and the job's next step.
type destruction struct {
	job     *job
	sockets []ownedSocket
	then    func()
}

// cutQueue has the destructions of cuts. A rule can cut thousands of connections at one instant. With a request and a
// waiting goroutine for each, the sweep would reset their clients before they are told why.
type cutQueue struct {
	mu      sync.Mutex
	waiting []destruction
	served  bool // a goroutine takes batches
}

// add reports whether the caller must start a goroutine that calls take until it returns nothing.
func (q *cutQueue) add(d destruction) (mustServe bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.waiting = append(q.waiting, d)
	mustServe = !q.served
	q.served = true
	return mustServe
}

func (q *cutQueue) take() []destruction {
	q.mu.Lock()
	defer q.mu.Unlock()

	if len(q.waiting) == 0 {
		q.waiting = nil
		q.served = false
		return nil
	}

	batch := q.waiting[:min(len(q.waiting), maxBatch)]
	q.waiting = q.waiting[len(batch):]
	return batch
}

// destroyThen destroys sockets of a job, and then calls a function that must not block. For a cut, it returns at once.
func (t *Terminator) destroyThen(ctx context.Context, j *job, sockets []ownedSocket, then func()) {
	if !j.cut || len(sockets) == 0 {
		t.destroy(ctx, destruction{job: j, sockets: sockets})
		then()
		return
	}

	if t.cuts.add(destruction{j, sockets, then}) {
		go t.serveCuts() // Settle waits for the jobs
	}
}

func (t *Terminator) serveCuts() {
	for batch := t.cuts.take(); len(batch) > 0; batch = t.cuts.take() {
		if len(batch) == maxBatch {
			memory.Burst()
		}

		t.destroy(context.Background(), batch...)
		for _, d := range batch {
			d.then()
		}
	}
}

// destroy destroys sockets with one request, verifies that, and gives each job its outcomes. The gate is shut, so no
// socket is tagged meanwhile.
func (t *Terminator) destroy(ctx context.Context, batch ...destruction) {
	if t.Destroy == nil {
		for _, d := range batch {
			d.job.abort(d.sockets)
		}
		return
	}

	var sockets []session.Socket
	for i := range batch {
		batch[i].sockets = slices.DeleteFunc(batch[i].sockets, ownedSocket.isUntagged)
		for _, s := range batch[i].sockets {
			sockets = append(sockets, s.Socket)
		}
	}
	if len(sockets) == 0 {
		return
	}

	outcomes, err := t.Destroy(ctx, batch[0].job.Number, sockets)
	for _, d := range batch {
		out := &d.job.outcome
		switch n := len(d.sockets); {
		case n == 0:
		case err != nil:
			out.Err = errors.Join(out.Err, err)
			d.job.abort(d.sockets) // the sweep destroys the rest
		default:
			out.addLayer(LayerDestroy)
			out.Verified = out.Verified && complete(outcomes[:n])
			out.add(d.sockets, outcomes[:n])
			outcomes = outcomes[n:]
		}
	}
}

// isUntagged reports whether the connection was refused before it got this socket.
func (s ownedSocket) isUntagged() bool { return s.Cookie == 0 }

// abort resets connections from user space, except those whose clients are being told. Nothing verifies that.
func (j *job) abort(owned []ownedSocket) {
	out := &j.outcome
	out.Verified = false
	out.addLayer(LayerUserspace)
	if out.Connections == nil {
		out.Connections = make(map[*session.Connection]string, len(j.Conns))
	}
	for _, s := range owned {
		if s.leg == session.ClientLeg {
			s.owner.Relay.Abort()
			out.Connections[s.owner] = outcomeAborted
		}
	}
}
