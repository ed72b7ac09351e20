// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
)

// holder is the relay of an idle database connection.
type holder struct {
	databaseRelay
	inTransaction bool
}

func (h *holder) InTransaction() bool { return h.inTransaction }

func (h *holder) KeepLocks() func() {
	h.record("keep")
	return sync.OnceFunc(func() { h.record("free") })
}

// waiter is the relay of a statement whose cancel is slower than its report.
type waiter struct {
	databaseRelay
	accepted time.Duration
}

func (w *waiter) AfterCancel(f func()) { time.AfterFunc(w.accepted, f) }

// pool returns waiters whose cancels the server accepts at these seconds.
func pool(seconds ...time.Duration) (conns []*session.Connection) {
	for _, s := range seconds {
		relay := &waiter{running: 1, takes: s * time.Second, accepted: s * time.Second}
		conns = append(conns, &session.Connection{Relay: relay, Database: true})
	}
	return conns
}

// lockRig has a holder, and a statement of another session. Only the sockets of the holder are recorded.
type lockRig struct {
	*Terminator
	holder     *holder
	idle, busy *session.Connection
	ordered    time.Time
	reason     session.Reason
}

func newLockRig(t *testing.T, inTransaction bool, cancelTakes time.Duration) *lockRig {
	r := &lockRig{holder: &holder{inTransaction: inTransaction}, ordered: time.Now(), reason: session.ReasonKilled}
	r.Terminator, r.idle = r.holder.start(t, false)
	r.idle.Relay = r.holder
	r.idle.Database = true
	r.busy = &session.Connection{Relay: &databaseRelay{running: 1, takes: cancelTakes}, Database: true}
	return r
}

func (r *lockRig) kill(number uint64, conns ...*session.Connection) {
	r.End(session.Ending{Number: number, Conns: conns,
		Session: session.Session{Ended: &session.End{Reason: r.reason, At: r.ordered}}})
}

func TestLocksAreFreedAfterTheCancels(t *testing.T) {
	const (
		cancelTakes = 20 * time.Millisecond
		atOnce      = "cancel goodbye upstream client"
	)
	after := func(d string) string { return "cancel keep goodbye free@" + d + " client@" + d + " upstream@" + d }
	denied := session.Refuse(session.ReasonDenied, nil)

	for name, c := range map[string]struct {
		inTransaction, inCluster bool
		end                      func(*lockRig)
		want                     string
	}{
		"no statement": {inTransaction: true, end: func(r *lockRig) { r.kill(1, r.idle) }, want: atOnce},
		"one session":  {end: func(r *lockRig) { r.kill(1, r.idle, r.busy) }, want: after("20ms")},
		"cancels that make progress": {end: func(r *lockRig) { r.kill(1, append(pool(3, 6, 9), r.idle)...) },
			want: "cancel keep goodbye client@1s free@9s upstream@9s"},
		"cancels behind those of another kill": {want: "cancel keep goodbye client@1s free@9s upstream@9s",
			end: func(r *lockRig) {
				r.kill(1, append(pool(9), r.idle)...)
				r.ordered = r.ordered.Add(1)
				r.kill(2, pool(3, 6)...)
			}},
		"cancels that stall": {want: "cancel keep goodbye client@1s free@7s upstream@7s", end: func(r *lockRig) {
			r.kill(1, append(pool(3, 50), r.idle)...)
			time.Sleep(5 * time.Second)
			r.BeginSeries()()
		}},
		"a later session of the series": {want: after("25ms"), end: func(r *lockRig) {
			defer r.BeginSeries()()
			r.kill(1, r.idle)
			time.Sleep(5 * time.Millisecond)
			r.kill(2, r.busy)
		}},
		"a series without a statement": {want: after("5ms"), end: func(r *lockRig) {
			defer r.BeginSeries()()
			r.kill(1, r.idle)
			time.Sleep(5 * time.Millisecond)
		}},
		"the cancel of another order": {want: "cancel@5ms goodbye@5ms upstream@5ms client@5ms", end: func(r *lockRig) {
			r.kill(2, r.busy)
			time.Sleep(5 * time.Millisecond)
			r.ordered = time.Now()
			r.kill(1, r.idle)
		}},
		"the provider refuses one session after the other": {
			want: "cancel@5ms keep@5ms goodbye@5ms free@20ms client@20ms upstream@20ms",
			end: func(r *lockRig) {
				r.reason = session.ReasonProvider
				r.kill(2, r.busy)
				time.Sleep(5 * time.Millisecond)
				r.ordered = time.Now()
				r.kill(1, r.idle)
			}},
		"a rule that cuts the statement later": {want: after("110ms"), end: func(r *lockRig) {
			r.StartCut(r.idle, denied)
			time.Sleep(90 * time.Millisecond)
			r.StartCut(r.busy, denied)
		}},
		"a rule, and a transaction": {inTransaction: true, end: func(r *lockRig) { r.StartCut(r.idle, denied) },
			want: after("700ms")},
		"a cluster, and a transaction": {inTransaction: true, inCluster: true,
			end: func(r *lockRig) { r.kill(1, r.idle) }, want: after("700ms")},
		"a cluster, and no transaction": {inCluster: true, end: func(r *lockRig) { r.kill(1, r.idle) }, want: atOnce},
		"a kill of that connection": {inTransaction: true, inCluster: true, want: atOnce,
			end: func(r *lockRig) { r.StartCut(r.idle, session.Refuse(session.ReasonConnectionKilled, nil)) }},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newLockRig(t, c.inTransaction, cancelTakes)
			agentOf(r.Terminator).hasPeers = c.inCluster

			c.end(r)
			time.Sleep(time.Minute)
			synctest.Wait()

			if got := r.holder.history(); got != c.want {
				t.Errorf("%s: %q, want %q", name, got, c.want)
			}
			if len(r.cancelling.reasons)+len(r.cancelling.waiting) > 0 {
				t.Errorf("%s: later ends would keep their locks for no reason", name)
			}
		})
	}
}

func TestAReportDoesNotWaitForSlowCancels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLockRig(t, true, 0)
		began := time.Now()
		out := expire(t, r.Terminator, 0, r.idle, pool(3)[0])

		if took := time.Since(began); took != time.Second || out.Listening != 1 || !out.Verified {
			t.Errorf("after %v: %+v", took, out)
		}
		time.Sleep(time.Minute)
	})
}

func TestACancelWaitsForTheRestOfAnotherNodesOrder(t *testing.T) {
	for fromPeer, want := range map[bool]time.Duration{false: 0, true: cutHold} {
		synctest.Test(t, func(t *testing.T) {
			r := newLockRig(t, false, 0)
			r.End(session.Ending{Number: 1, Conns: []*session.Connection{r.busy}, FromPeer: fromPeer,
				Session: session.Session{Ended: &session.End{Reason: session.ReasonKilled}}})

			began := time.Now()
			r.Statements.Turns.Join(statements.NewSlots(1), began).Enter(t.Context(), time.Second)
			if waited := time.Since(began); waited != want {
				t.Errorf("from a peer: %t; the cancel waits for %v", fromPeer, waited)
			}
		})
	}
}

func TestDatabasesComeFirstInALargeKill(t *testing.T) {
	term := newTest(Config{Clock: hostclock.Clock{}, State: t.TempDir()}, &fakeAgent{})
	for number := range uint64(10) {
		term.End(session.Ending{Number: number, Conns: []*session.Connection{{Database: number == 7}},
			Session: session.Session{Ended: &session.End{Reason: session.ReasonKilled}}})
	}

	if first := term.next(); first.Number != 7 {
		t.Errorf("session %d comes first", first.Number)
	}
}

func TestAKeptLockIsNoStatement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLockRig(t, true, time.Millisecond)
		out := expire(t, r.Terminator, 0, r.idle, r.busy)

		if out.Statements != (session.Statements{Cancelled: 1}) || !out.Verified {
			t.Errorf("%+v", out)
		}
	})
}
