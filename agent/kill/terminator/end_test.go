// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
)

// silent is a relay that cannot tell its client anything.
type silent struct{}

func (silent) Abort()                         {}
func (silent) Goodbye(error, func(bool)) bool { return false }

// A proxy process that was stopped over a deadline wakes up seconds later. The gate and the sweep have done the work by
// then, and its log must not say that the end was late.
func TestEndWhileStoppedIsNotReportedAsLate(t *testing.T) {
	for _, tc := range []struct {
		outcome bpf.Outcome
		swept   bool
	}{{bpf.Gone, true}, {bpf.Destroyed, false}} {
		clock := hostclock.Clock{}
		reports := make(chan Outcome, 1)
		term := newTest(Config{Clock: clock, State: t.TempDir(),
			Destroy: func(context.Context, uint64, []session.Socket) ([]bpf.Outcome, error) {
				return []bpf.Outcome{tc.outcome, tc.outcome}, nil
			}}, &fakeAgent{reports: reports})
		ctx, cancel := context.WithCancel(t.Context())
		stopped := make(chan error)
		go func() { stopped <- term.Run(ctx) }()
		conn := &session.Connection{Relay: silent{}, Client: session.Socket{Cookie: 1}, Upstream: session.Socket{Cookie: 2}}
		term.End(session.Ending{Number: 1, Conns: []*session.Connection{conn}, Session: session.Session{
			Until: clock.Boot().Add(-5 * time.Second), Ended: &session.End{Reason: session.ReasonAbsolute}}})
		out := <-reports
		if out.Swept != tc.swept || (out.Late == 0) != tc.swept || !out.Verified {
			t.Errorf("sockets %v: %+v", tc.outcome, out)
		}
		cancel()
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	}
}

// resetting is a relay that closes both sockets itself, and fails to tell its client why.
type resetting struct{ silent }

func (resetting) Goodbye(_ error, done func(bool)) bool { go done(false); return true }

func TestResetByTheRelayIsNotReportedAsGone(t *testing.T) {
	for interrupted, want := range map[bool]string{true: api.OutcomeDestroyed, false: api.OutcomeGone} {
		synctest.Test(t, func(t *testing.T) {
			term, conn := new(databaseRelay).start(t, false)
			if conn.Relay = (resetting{}); interrupted {
				conn.SetInterrupted()
			}
			if out := expire(t, term, time.Second, conn); out.Connections[conn] != want || out.Swept == interrupted {
				t.Errorf("the connection is %s, want %s; swept: %v", out.Connections[conn], want, out.Swept)
			}
		})
	}
}

// The report of a kill covers each upstream socket of a browser.
func TestFurtherUpstreamsAreDestroyed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		term, conn := new(databaseRelay).start(t, false)
		conn.Relay = silent{}
		conn.AddUpstream(session.Socket{Cookie: 77})
		found := 0
		term.Destroy = func(_ context.Context, _ uint64, sockets []session.Socket) (list []bpf.Outcome, _ error) {
			for _, s := range sockets {
				if list = append(list, bpf.Destroyed); s.Cookie == 77 {
					found++
				}
			}
			return list, nil
		}
		term.Cut(t.Context(), conn, session.Refuse(session.ReasonPolicy, nil))
		if out := expire(t, term, time.Second, conn); found != 2 || len(out.Connections) != 1 {
			t.Errorf("a cut and an end destroyed it %d times; outcomes: %v", found, out.Connections)
		}
	})
}
