// SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"maps"
	"slices"
)

// SyncStatus says what a comparison with a node is worth.
type SyncStatus struct {
	Witness bool `json:"witness,omitempty"` // it has all that it has ever acknowledged
	Current bool `json:"current,omitempty"` // it has all confirmed orders, and the next ones wait for it
}

// CatchUp is the progress of a node after its start.
type CatchUp struct {
	Self     string
	Members  []string // of today
	Promise  []string // the members at its stop, if it has promised
	Behind   bool     // it has joined, or was restored
	TooFew   bool     // it has met fewer nodes than a new cluster needs
	Compared map[string]SyncStatus
}

// Done reports whether the node may serve. It must keep its promise. One that is behind needs a node that is current.
// A comparison with all members is always enough, so operators can remove those that are lost.
func (c CatchUp) Done() bool {
	informed := !c.Behind
	met := []string{c.Self}
	var witnesses []string
	for id, k := range c.Compared {
		informed = informed || k.Current
		met = append(met, id)
		if k.Witness {
			witnesses = append(witnesses, id)
		}
	}

	if len(without(c.Members, met)) == 0 {
		return informed || !c.TooFew
	}
	return informed && KeepsPromise(c.Self, c.Promise, witnesses)
}

// Missing returns the members that the node has not met, and how many of them it needs at least until it is Done.
func (c CatchUp) Missing() (unmet []string, needed int) {
	compared := map[string]SyncStatus{}
	maps.Copy(compared, c.Compared)
	c.Compared = compared
	unmet = without(c.Members, append(slices.Collect(maps.Keys(compared)), c.Self))

	joinedLater := without(unmet, c.Promise) // these help least
	for _, id := range append(without(unmet, joinedLater), joinedLater...) {
		if c.Done() {
			break
		}
		compared[id] = SyncStatus{Witness: true, Current: true}
		needed++
	}
	return unmet, needed
}
