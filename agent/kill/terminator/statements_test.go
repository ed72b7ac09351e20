// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
)

func everybody(*session.Session, api.RunningStatement) bool { return true }

func TestOrderSeesACancelInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &databaseRelay{running: 2, takes: 5 * time.Second}
		term, conn := r.start(t, false)
		conn.Database = true
		term.Cut(t.Context(), conn, errors.New("denied"))

		if _, running := term.StopStatements(t.Context(), 0, everybody); len(running) != 1 || running[0].Count != 2 {
			t.Errorf("during the cancel: %+v", running)
		}
		time.Sleep(r.takes)
		if _, running := term.StopStatements(t.Context(), 0, everybody); len(running) != 0 {
			t.Errorf("after its late success: %+v", running)
		}
	})
}

func TestCutHasTheProofOfAnEnd(t *testing.T) {
	for _, tc := range cancelCases {
		synctest.Test(t, func(t *testing.T) {
			r := &databaseRelay{running: tc.running, takes: tc.takes, silent: tc.silent}
			term, conn := r.start(t, tc.userspace)

			out, err := term.CutAndProve(t.Context(), conn, errors.New("denied"))
			destroyed, _, _ := out.Count()
			if err != nil || out.Statements != tc.want || destroyed != 1 || out.Verified == tc.userspace {
				t.Errorf("%s: %+v, %v", tc.name, out, err)
			}
		})
	}
}

// oldRelay runs in the process before an upgrade. That one has a file for each cancel, and deletes it at the end.
type oldRelay struct {
	databaseRelay
	cancel func()
}

func (r *oldRelay) Cancel(done func(session.Statements)) int {
	go func() {
		r.cancel()
		done(session.Statements{Cancelled: 1})
	}()
	return 1
}

func TestCancelOfAnOldProcessCountsOnce(t *testing.T) {
	t.Run("the report comes first", func(t *testing.T) { testCancelOfAnOldProcess(t, false) })
	t.Run("the file is missed first", func(t *testing.T) { testCancelOfAnOldProcess(t, true) })
}

func testCancelOfAnOldProcess(t *testing.T, missedFirst bool) {
	synctest.Test(t, func(t *testing.T) {
		var changes []statements.Change
		clock := hostclock.Clock{}
		config := statements.Config{Clock: clock, Log: slog.New(slog.DiscardHandler), Dir: t.TempDir()}
		old := statements.New(config)
		old.Retire()

		config.Changed = func(_ statements.Entry, c statements.Change) { changes = append(changes, c) }
		term := newTest(Config{Clock: clock, State: t.TempDir(), Statements: statements.New(config)}, &fakeAgent{})
		go func() { _ = term.Run(t.Context()) }()
		synctest.Wait() // its first look at the files must not come between the steps below

		relay := &oldRelay{}
		conn := &session.Connection{Relay: relay, Database: true}
		relay.cancel = func() {
			old.Add(statements.EntryOf(conn), 0)
			term.Statements.Stop(t.Context(), 0, everybody) // the new process happens to read the file now
			old.End(statements.KeyOf(conn), 1)
			if missedFirst {
				term.Statements.Stop(t.Context(), 0, everybody)
			}
		}

		began := clock.Boot()
		out, err := term.CutAndProve(t.Context(), conn, errors.New("denied"))
		if err != nil {
			t.Fatal(err)
		}

		later, running := term.StopStatements(t.Context(), began, everybody)
		finished := term.Statements.CountFinished(began, everybody)
		if out.Statements.Cancelled+later != 1 || finished != 0 || len(running) != 0 {
			t.Errorf("cancelled %d and %d, finished %d, running %v", out.Statements.Cancelled, later, finished, running)
		}
		if !missedFirst && (len(changes) != 2 || changes[1] != statements.Stopped) {
			t.Errorf("the audit trail gets %v", changes)
		}
	})
}
