// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
)

// Statements stop first, and locks are freed afterwards. Otherwise an end would commit the statement that waits for a
// lock of another connection. So the upstream socket of an idle database connection stays open behind the shut gate,
//
//   - while this node cancels statements of the same end, or has yet to begin with that: see cancelPhases;
//   - and for a fixed time, if the same end can concern statements of which this node does not know yet.
//
// It stays for statements.MaxHold at most, and only while the cancels make progress. The job is reported after a second
// regardless, so that a slow server never makes this node look silent.

const (
	// transactionHold is the fixed time for an open transaction. It lets an order reach the other nodes, and lets
	// those log in at the server for their cancels.
	transactionHold = 700 * time.Millisecond
	// cutHold is the fixed time for other connections that are cut. A rule cuts connections one by one, each with its
	// own timer, and a connection can hold locks without a transaction. Cancels wait as long for their siblings.
	cutHold = 100 * time.Millisecond
)

// BeginSeries is session.Observer.BeginSeries. Until done is called, no end frees the locks of a database connection.
func (t *Terminator) BeginSeries() (done func()) { return t.announceCancels(anyCause) }

// announceCancels makes locks and other cancels wait for cancels that have yet to begin.
func (t *Terminator) announceCancels(c cause) (begun func()) {
	freeLocks := t.cancelling.extend(c)
	startCancels := t.Statements.Turns.Expect()
	return func() {
		startCancels()
		freeLocks()
	}
}

func (j *job) hasDatabase() bool {
	return slices.ContainsFunc(j.Conns, func(c *session.Connection) bool { return c.Database })
}

// endsNothingElse reports whether the job is the only one of its order.
func (j *job) endsNothingElse() bool {
	return j.cut && session.ReasonOf(j.why) == session.ReasonConnectionKilled
}

// cause returns what a job has in common with the other jobs of its end.
func (j *job) cause() cause {
	if j.cut || j.timeout {
		return noOrder
	}

	switch end := j.Session.Ended; end.Reason {
	case session.ReasonProvider, session.ReasonUnvalidated, session.ReasonTooManyGroups: // each session is asked about alone
		return noOrder
	default:
		return cause(end.At.UnixNano()) // all ends of an order have its time
	}
}

// expectCancels makes the other jobs of an end wait until this one has begun its cancels.
func (t *Terminator) expectCancels(j *job) {
	j.cancelsBegun = func() {}
	if !j.hasDatabase() {
		return
	}

	j.cancelsBegun = t.announceCancels(j.cause())
	if j.FromPeer || (j.cut && !j.endsNothingElse()) { // such ends arrive one by one
		time.AfterFunc(cutHold, t.Statements.Turns.Expect())
	}
}

// keptLocks has the idle connections of a job whose upstream sockets stay open.
type keptLocks struct {
	sockets []ownedSocket
	frees   []func()
	hold    time.Duration // the longest of their fixed times
	met     atomic.Bool
}

// meet is called once when the locks are freed, and once when the job stops waiting. The second call returns true.
func (k *keptLocks) meet() bool { return k.met.Swap(true) }

func (k *keptLocks) free() {
	for _, free := range k.frees {
		free()
	}
}

// keepLocks reports whether the upstream socket of an idle connection must stay open, and has told the relay so.
func (t *Terminator) keepLocks(j *job, conn *session.Connection, relay session.Relay, upstream session.Socket) bool {
	holder, ok := relay.(statements.LockHolder)
	if !ok || !conn.Database || j.endsNothingElse() {
		return false
	}

	hold := t.fixedHold(j, holder.InTransaction())
	if hold == 0 && t.cancelling.isOver(j.cause()) {
		return false
	}

	free := holder.KeepLocks()
	if free == nil {
		return false
	}

	j.locks.sockets = append(j.locks.sockets, ownedSocket{upstream, conn, session.UpstreamLeg})
	j.locks.frees = append(j.locks.frees, free)
	j.locks.hold = max(j.locks.hold, hold)
	return true
}

func (t *Terminator) fixedHold(j *job, inTransaction bool) time.Duration {
	switch {
	case inTransaction && (j.cut || t.Cluster.HasPeers()):
		return transactionHold
	case j.cut:
		return cutHold
	}
	return 0
}

// freeLocksLater frees the locks of a job when its fixed time and the cancels are over. The job waits for that, but
// not beyond its second.
func (t *Terminator) freeLocksLater(j *job) {
	if len(j.locks.sockets) == 0 {
		return
	}

	j.waiting.Add(1)
	time.AfterFunc(j.locks.hold, func() {
		t.cancelling.after(j.cause(), func() {
			j.locks.free()
			if j.locks.meet() { // the job is already reported, so nobody needs this outcome
				t.destroyThen(context.Background(), &job{cut: true}, j.locks.sockets, func() {})
			} else {
				t.countDown(j)
			}
		})
	})
}
