// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
)

// databaseRelay is a session.Canceller that closes its sockets itself. It records what happens to its connection.
type databaseRelay struct {
	running int
	takes   time.Duration // until a cancel is done
	silent  bool          // it cannot tell its client
	began   time.Time

	mu     sync.Mutex
	events []string
}

func (r *databaseRelay) record(event string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if since := time.Since(r.began); since > 0 {
		event += fmt.Sprint("@", since)
	}
	r.events = append(r.events, event)
}

func (r *databaseRelay) history() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(r.events, " ")
}

func (r *databaseRelay) Abort() { r.record("abort") }

func (r *databaseRelay) Goodbye(_ error, done func(bool)) bool {
	r.record("goodbye")
	if !r.silent {
		go done(true)
	}
	return !r.silent
}

func (r *databaseRelay) Cancel(done func(session.Statements)) int {
	r.record("cancel")
	if r.running > 0 {
		time.AfterFunc(r.takes, func() { done(session.Statements{Cancelled: r.running}) })
	}
	return r.running
}

func (r *databaseRelay) destroy(_ context.Context, _ uint64, sockets []session.Socket) (list []bpf.Outcome, _ error) {
	for _, s := range sockets {
		r.record(s.Leg.String())
		list = append(list, bpf.Gone)
	}
	return list, nil
}

// start returns a running Terminator and a connection of the relay. Call it in a synctest bubble.
func (r *databaseRelay) start(t *testing.T, userspace bool) (*Terminator, *session.Connection) {
	r.began = time.Now()
	term := newTest(Config{Clock: hostclock.Clock{}, State: t.TempDir()}, &fakeAgent{})
	if !userspace {
		term.Destroy = r.destroy
	}
	go func() { _ = term.Run(t.Context()) }() // the bubble waits for it
	return term, &session.Connection{Relay: r,
		Client: session.Socket{Cookie: 1, Leg: session.ClientLeg}, Upstream: session.Socket{Cookie: 2, Leg: session.UpstreamLeg}}
}

// expire ends a session whose deadline passed some time ago.
func expire(t *testing.T, term *Terminator, ago time.Duration, conns ...*session.Connection) Outcome {
	term.End(session.Ending{Number: 1, Conns: conns, Session: session.Session{
		Until: term.Clock.Boot().Add(-ago), Ended: &session.End{Reason: session.ReasonAbsolute}}})
	out, err := term.Wait(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

var cancelCases = []struct {
	name              string
	running           int
	takes             time.Duration
	silent, userspace bool
	want              session.Statements
	end               string // events after the cancel and the goodbye; a leg stands for the destruction of its socket
}{
	{name: "nothing runs", end: " upstream client"},
	{name: "cancelled", running: 2, takes: time.Millisecond, want: session.Statements{Cancelled: 2},
		end: " upstream@1ms client@1ms"},
	{name: "no goodbye", running: 1, takes: time.Millisecond, silent: true, want: session.Statements{Cancelled: 1},
		end: " client upstream@1ms"},
	{name: "too late", running: 3, takes: 2 * time.Second, silent: true, want: session.Statements{MayRun: 3},
		end: " client upstream@1s"},
	{name: "user space", running: 1, takes: time.Millisecond, userspace: true, want: session.Statements{Cancelled: 1},
		end: " abort@1ms"},
	{name: "user space, too late", running: 1, takes: 2 * time.Second, userspace: true, want: session.Statements{MayRun: 1},
		end: " abort@1s"},
}

func TestEndCancelsBeforeItDestroys(t *testing.T) {
	for _, tc := range cancelCases {
		synctest.Test(t, func(t *testing.T) {
			r := &databaseRelay{running: tc.running, takes: tc.takes, silent: tc.silent}
			term, conn := r.start(t, tc.userspace)
			out := expire(t, term, 0, conn)
			destroyed, _, _ := out.Count()
			if out.Statements != tc.want || destroyed != 1 || out.Swept || out.Verified == tc.userspace {
				t.Errorf("%s: %+v", tc.name, out)
			}
			time.Sleep(time.Minute) // a late report changes nothing
			if got, want := r.history(), "cancel goodbye"+tc.end; got != want {
				t.Errorf("%s: %q, want %q", tc.name, got, want)
			}
		})
	}
}

func TestCutCancelsBeforeItDestroys(t *testing.T) {
	for _, tc := range cancelCases {
		synctest.Test(t, func(t *testing.T) {
			r := &databaseRelay{running: tc.running, takes: tc.takes, silent: tc.silent}
			term, conn := r.start(t, tc.userspace)
			statements := &agentOf(term).statements
			term.Cut(t.Context(), conn, errors.New("denied"))
			if took := time.Since(r.began); took > 0 {
				t.Errorf("%s: Cut waits for %v", tc.name, took)
			}
			time.Sleep(time.Minute)
			synctest.Wait()
			if got, want := r.history(), "cancel goodbye"+tc.end; got != want || *statements != tc.want {
				t.Errorf("%s: %q, %+v; want %q, %+v", tc.name, got, *statements, want, tc.want)
			}
		})
	}
}

func TestCancelDelaysNoOtherConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &databaseRelay{running: 1, takes: time.Hour}
		term, busy := r.start(t, false)
		expire(t, term, 0, busy, &session.Connection{Relay: silent{}, Client: busy.Client, Upstream: busy.Upstream})
		if got, want := r.history(), "cancel goodbye client upstream upstream@1s client@1s"; got != want {
			t.Errorf("%q, want %q", got, want)
		}
	})
}

func TestCancelAfterTheSweepIsNotReportedAsLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &databaseRelay{running: 1, silent: true}
		term, conn := r.start(t, false)
		if out := expire(t, term, 5*time.Second, conn); !out.Swept || out.Statements.Cancelled != 1 {
			t.Errorf("%+v", out)
		}
	})
}
