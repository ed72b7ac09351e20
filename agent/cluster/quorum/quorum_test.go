// SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"strings"
	"testing"
	"time"
)

// Names in capitals are deliberate faults of test/oracles/models/members.pml and lease.pml. The other faults there are about the
// sequence of writes and messages, which test/oracles/simulation checks.

// ids makes one node of each letter.
func ids(letters string) []string { return strings.Split(letters, "") }

func TestPasses(t *testing.T) {
	stamp := Stamp{Version: 1}
	terms := LeaseTerms{ids("abc"), time.Second}
	stopped := Member{ID: "c", Stamp: stamp, Passable: true, Promise: ids("abc")}
	silent := Member{ID: "c", Lapsed: terms}
	agrees := Reply{Witness: true, Stamps: map[string]Stamp{"c": stamp}, Lapsed: map[string]LeaseTerms{"c": terms}}
	sawReturn := Reply{Witness: true, Stamps: map[string]Stamp{"c": {Version: 2}}}

	for _, c := range []struct {
		name    string
		member  Member
		known   string
		replies map[string]Reply
		want    bool
	}{
		{"a majority has the promise", stopped, "abc", map[string]Reply{"b": agrees}, true},
		{"a majority testifies", silent, "abc", map[string]Reply{"b": agrees}, true},
		{"neither promise nor lease", Member{ID: "c"}, "abc", map[string]Reply{"b": agrees}, false},
		{"the member is back", stopped, "abc", map[string]Reply{"b": sawReturn}, false},
		{"a restored node is no witness", stopped, "abc", map[string]Reply{"b": {Stamps: agrees.Stamps}}, false},
		{"the member itself is no witness", stopped, "abc", map[string]Reply{"c": agrees}, false},
		{"NO_MAJORITY", stopped, "abc", nil, false},
		{"MAJORITY_OF_TODAY", stopped, "abcde", map[string]Reply{"d": agrees, "e": agrees}, false},
		{"PROMISE_NAMES_NOBODY", Member{ID: "c", Stamp: stamp, Passable: true, Promise: ids("abcde")}, "abcd",
			map[string]Reply{"b": agrees, "d": agrees}, false},
		{"ONE_WITNESS", silent, "abc", map[string]Reply{"b": sawReturn}, false},
	} {
		view := View{Self: "a", Witness: true, Known: ids(c.known)}
		if got := view.Passes(c.member, c.replies); got != c.want {
			t.Errorf("%s: passes = %v", c.name, got)
		}
	}
}

func TestWouldPass(t *testing.T) {
	m := Member{ID: "d", Passable: true, Promise: ids("abcd")}
	for running, want := range map[string]bool{"abc": true, "ab": false, "abxy": false, "abcd": false} {
		view := View{Self: "a", Running: ids(running)}
		if view.WouldPass(m) != want || view.AwaitsReview(m, true, false) == want {
			t.Errorf("with %s running: want passing = %v", running, want)
		}
		if !view.AwaitsReview(m, false, true) {
			t.Errorf("with %s running: a review skips the node of the sign-in", running)
		}
	}
}

func TestCatchUp(t *testing.T) {
	witness := map[string]SyncStatus{"b": {Witness: true}}
	current := map[string]SyncStatus{"b": {Witness: true, Current: true}}

	for _, c := range []struct {
		name     string
		progress CatchUp
		want     bool
	}{
		{"the rest is no majority", CatchUp{Members: ids("abc"), Promise: ids("abc"), Compared: witness}, true},
		{"the rest is a majority", CatchUp{Members: ids("abcde"), Promise: ids("abcde"), Compared: witness}, false},
		{"all others are removed", CatchUp{Members: ids("ab"), Promise: ids("abcde"), Compared: witness}, true},
		{"a new node meets a current one", CatchUp{Members: ids("abc"), Behind: true, Compared: current}, true},
		{"too few for a new cluster", CatchUp{Members: ids("ab"), Behind: true, TooFew: true, Compared: witness}, false},
		{"REMOVED_COUNT_AS_COMPARED", CatchUp{Members: ids("ab"), Promise: ids("abc")}, false},
		{"JOIN_AT_ANY_NODE", CatchUp{Members: ids("abc"), Behind: true, Compared: witness}, false},
		{"COMPARE_BEFORE_ANNOUNCE",
			CatchUp{Members: ids("abc"), Promise: ids("abc"), Compared: map[string]SyncStatus{"b": {}}}, false},
	} {
		c.progress.Self = "a"
		if got := c.progress.Done(); got != c.want {
			t.Errorf("%s: done = %v", c.name, got)
		}
	}
}

func TestLease(t *testing.T) {
	const length = 10 * time.Second
	terms := LeaseTerms{ids("abc"), length}
	lease := Lease{Self: "a", Bound: []LeaseTerms{terms}, Others: ids("bc"), Grants: map[string]Grant{"b": {Terms: terms}}}

	ending := lease
	ending.Bound = []LeaseTerms{terms, {}}
	_, dropsUntold := ending.Next(LeaseTerms{}, 0)
	ending.Grants = map[string]Grant{"b": {}}
	_, dropsTold := ending.Next(LeaseTerms{}, 0)

	for _, c := range []struct {
		name      string
		got, want bool
	}{
		{"one grant of two holds", lease.Holds(length-1, 1), true},
		{"the grant runs out", lease.Holds(length, 1), false},
		{"a renewal in time", lease.Unbroken("b", length-1), true},
		{"GRANT_WITHOUT_COMPARISON", lease.Unbroken("b", length), false},
		{"OLD_TERMS_DROPPED", dropsUntold, false},
		{"enough members have the new terms", dropsTold, true},
		{"a hung node may have connections", terms.HaveLapsed(2*length + hangMargin), false},
		{"a long silence", terms.HaveLapsed(3*length + hangMargin), true},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %v", c.name, c.got)
		}
	}
}
