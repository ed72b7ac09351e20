// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/gossip"
)

// rigWithRecords returns three nodes that have the records of each other.
func rigWithRecords(t *testing.T) (r *rig, first, second, third *Node) {
	r = newRig(t, 3)
	for _, n := range r.nodes {
		for _, other := range r.nodes {
			r.wait("the records", func() bool { return n.records.get(other.self()).id != "" && len(n.Reachable()) == 2 })
		}
	}
	time.Sleep(time.Second)
	return r, r.nodes[0], r.nodes[1], r.nodes[2]
}

func TestOnlyMembersMakeRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, first, victim, thief := rigWithRecords(t)
		later := claims{Version: math.MaxInt64, Addr: "10.0.0.9:1"}
		own, err := seal(thief.cfg.Identity, later)
		foreign, err2 := seal(newRig(t, 1).nodes[0].cfg.Identity, later)
		removal := api.ClusterChange{Remove: thief.self()}
		if err := errors.Join(err, err2, first.Change(t.Context(), removal, api.Caller{})); err != nil {
			t.Fatal(err)
		}
		forged := own.sealed
		forged.Certificate = victim.ownRecord().sealed.Certificate
		for what, s := range map[string]sealed{"forged": forged, "foreign": foreign.sealed, "removed": own.sealed, "empty": {}} {
			if first.learnRecords([]sealed{s}) {
				t.Errorf("a record is taken: %s", what)
			}
		}
		r.wait("the removed node's record to go", func() bool { return victim.records.get(thief.self()).id == "" })
		if err := first.replaceRoot(nil); err != nil || first.learnRecords([]sealed{victim.ownRecord().sealed}) {
			t.Errorf("a record outlives a reset: %v", err)
		}
	})
}

// An order names a member that only another node knows. Only a new node learns such members, up to a limit.
func TestMembersWithoutARecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, first, second, _ := rigWithRecords(t)
		for i := range 2 * maxHearsay {
			second.introduce(peer{ID: fmt.Sprintf("%032x", i), Name: "old", Addr: "10.0.1.1:1", Stopped: true})
		}
		if err := first.Confirming()(t.Context()); err == nil || !strings.Contains(err.Error(), "old") {
			t.Errorf("an order does not wait: %v", err)
		}
		compared := func() bool { return first.compareRecords(t.Context(), second.self()) == nil }
		r.wait("a comparison", compared)
		if got := len(first.Offers()); got != 2 {
			t.Errorf("an established node has %d other members", got)
		}
		r.wait("the end of the start", first.catchUp.done.Load)
		synctest.Wait()
		first.catchUp.done.Store(false)
		if err := NoteBehind(first.cfg.Dir); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			r.wait("a comparison", compared)
		}
		if got := len(first.Offers()); got < maxHearsay || got >= 2*maxHearsay {
			t.Errorf("%d members", got)
		}
	})
}

func TestAnEarlierReleaseVoidsThePromise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, first, second, third := rigWithRecords(t)
		third.announceStop()
		if !second.records.get(third.self()).passable() {
			t.Fatal("there is no promise")
		}
		first.voidPromise(gossip.Member{Name: third.self(), State: gossip.Alive})
		r.wait("the promise to be void", func() bool {
			return second.compareRecords(t.Context(), first.self()) == nil && !second.records.get(third.self()).passable()
		})
	})
}
