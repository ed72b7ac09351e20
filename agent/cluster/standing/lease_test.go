// SPDX-License-Identifier: Apache-2.0

package standing

import (
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/internal/session"
)

// stoppedClock is the clock of a paused host.
type stoppedClock struct{ session.Clock }

func (stoppedClock) Boot() session.Instant { return session.Instant(time.Hour) }
func (stoppedClock) Wall() time.Time       { return time.Now() }

func TestPauseUsesUpALease(t *testing.T) {
	var paused time.Duration
	terms := quorum.LeaseTerms{Members: []string{"a", "b", "c"}, Length: 5 * time.Second}
	l := &lease{clock: stoppedClock{}, paused: func() time.Duration { return paused },
		state: quorum.Lease{Self: "a", Bound: []quorum.LeaseTerms{terms}, Grants: map[string]quorum.Grant{}}}
	l.setMembers(terms.Members)
	l.granted("b", quorum.Grant{At: l.now(), Terms: terms})
	if !l.holds(1) {
		t.Fatal("a new grant does not count")
	}

	paused = time.Minute
	if l.holds(2) || l.unbroken("b") {
		t.Error("the grant has outlived the pause")
	}
	if age := l.clock.Boot().Sub(l.times()["b"]); age != paused {
		t.Errorf("an upgrade takes the grant for %v old", age)
	}
}

// forgettingEngine calls a function each time a node is forgotten.
type forgettingEngine struct {
	readyEngine
	onForget func()
}

func (e forgettingEngine) Forget(string) { e.onForget() }

func TestResetKeepsTheLeaseWhileAMemberIsSilent(t *testing.T) {
	k, _, _ := newMembers(t, "a")
	terms := quorum.LeaseTerms{Members: k.memberIDs(), Length: time.Minute}
	k.lease.bind([]quorum.LeaseTerms{terms})
	k.lease.granted(k.members.Others()[0].ID, quorum.Grant{At: k.lease.now(), Terms: terms}) // forgotten first

	var renewals sync.WaitGroup
	defer renewals.Wait()
	k.engine = forgettingEngine{onForget: func() {
		done := make(chan struct{})
		renewals.Go(func() {
			defer close(done)
			k.updateLeaseMembers()
			if k.LeaseOver(2) {
				t.Error("the lease ran out during the reset")
			}
		})
		select {
		case <-done:
		case <-time.After(50 * time.Millisecond): // it waits for the reset
		}
	}}
	must(t, k.Reset(nil))
}

// With a member down, the others need the grants of new members, which in turn need them to catch up.
func TestNewMemberGrantsBeforeItHasCaughtUp(t *testing.T) {
	asker, k, _ := newMembers(t, "a")
	k.catchUp.done.Store(false)
	grants := func() bool {
		request := renewal{Terms: quorum.LeaseTerms{Members: k.memberIDs(), Length: time.Minute}, Yours: k.ownRecord().stamp}
		_, err := k.answerGrant(t.Context(), asker.self, request)
		return err == nil
	}

	must(t, StartAfresh(k.cfg.Dir))
	if grants() {
		t.Error("a member grants after a join that failed, although it still has its old key")
	}
	must(t, NoteJoined(k.cfg.Dir))
	if !grants() || k.isWitness() {
		t.Errorf("a new member grants: %t, and counts as caught up: %t", grants(), k.isWitness())
	}
	must(t, NoteBehind(k.cfg.Dir))
	if grants() {
		t.Error("a restored member grants, although it may have lost a kill")
	}
}
