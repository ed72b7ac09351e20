// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"io"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
)

// withoutDescriptors calls f while the process can open no file.
func withoutDescriptors(t *testing.T, f func()) {
	var old unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &old); err != nil {
		t.Fatal(err)
	}
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 3, Max: old.Max}); err != nil {
		t.Fatal(err)
	}

	f()
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &old); err != nil {
		t.Fatal(err)
	}
}

func TestKeptLocksOutlastTheGoodbye(t *testing.T) {
	for name, version := range tlsVersions {
		t.Run(name, func(t *testing.T) {
			noLeaks(t)
			r, server := pgRig(t, func(*Service) {})
			pgLogIn(t, r.dialVersion("db", version))
			_, relayed, _ := r.events()

			var free func()
			withoutDescriptors(t, func() { free = relayed[0].Connection.Relay.(statements.LockHolder).KeepLocks() })
			if free == nil {
				t.Fatal("the locks aren't kept")
			}
			if !r.told() {
				t.Error("the client was not told")
			}
			r.wantRelease(1, session.ReasonDestroyed)

			// An end of the first connection would reach the server before this statement.
			c := r.dial("db")
			pgLogIn(t, c)
			exchange(t, c, pgMessage('Q', "slow"), pgMessage('N', ""))
			server.want(t, "slow")

			free()
			server.want(t, "end")
		})
	}
}

func TestAnEarlierAdvisoryLockDoesNotMakeAStatementOld(t *testing.T) {
	r, server := pgRig(t, func(*Service) {})
	c := r.dial("db")
	pgLogIn(t, c)
	const lock = "SELECT pg_advisory_lock(1), pg_advisory_unlock(1)"
	exchange(t, c, pgMessage('Q', lock), pgMessage('C', lock)+pgReady)

	before := time.Now()
	exchange(t, c, pgMessage('Q', "slow"), pgMessage('N', ""))
	server.want(t, "slow")

	_, relayed, _ := r.events()
	talk := relayed[0].Connection.Relay.(*conn).transactionalRelay().talk
	if early := before.Sub(talk.transactionStart()); early > 0 {
		t.Errorf("the statement counts as %v older than it is", early)
	}
	r.kill()
}

func TestAStatementThatIsFasterThanItsCancelMayHaveCommitted(t *testing.T) {
	r, server := pgRig(t, func(*Service) {})
	slowPipeline(t, r.dial("db"), server)

	server.finishes.Store(true)
	if got := r.kill(); got != (session.Statements{Finished: 1}) {
		t.Errorf("%+v", got)
	}
}

// answerCancel ends the slow query.
func (s *pgServer) answerCancel() {
	answer := pgMessage('E', "")
	if s.finishes.Load() {
		answer = pgMessage('C', "DROP TABLE")
	}
	_, _ = io.WriteString(s.busy.Load(), answer+pgReady)
}
