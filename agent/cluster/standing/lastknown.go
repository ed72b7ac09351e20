// SPDX-License-Identifier: Apache-2.0

package standing

import (
	"maps"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

// KeepLastKnownState is how long the last known state of a removed node counts. A stolen one cannot make its removal fail for longer.
const KeepLastKnownState = time.Hour

// LastKnownState is what a former member has last said about itself: in its record, or in a report.
type LastKnownState struct {
	Facts          quorum.Member // without a lease
	StopsIfRemoved bool
	Leftovers      []byte // see Agent.Leftovers

	heard time.Time
}

// lastKnown keeps them in memory only: after a restart, the warning about a former member just stays. It is safe for
// concurrent use.
type lastKnown struct {
	mu   sync.Mutex
	byID map[roster.ID]LastKnownState
}

// LastKnownStateOf returns the zero LastKnownState for a node that was not removed lately.
func (k *Keeper) LastKnownStateOf(id roster.ID) LastKnownState {
	k.lastKnown.mu.Lock()
	defer k.lastKnown.mu.Unlock()
	return k.lastKnown.byID[id]
}

// keepRecord is called before a record is dropped.
func (w *lastKnown) keepRecord(r Record) {
	if r.id == "" {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.byID[r.id] = LastKnownState{Facts: r.facts(), StopsIfRemoved: r.StopsIfRemoved, Leftovers: r.Leftovers,
		heard: time.Now()}
}

// NoteLastKnownState keeps the leftovers that a removed node has reported.
func (k *Keeper) NoteLastKnownState(id roster.ID, leftovers []byte) {
	k.lastKnown.mu.Lock()
	defer k.lastKnown.mu.Unlock()
	k.lastKnown.byID[id] = LastKnownState{Leftovers: leftovers, heard: time.Now()}
}

// ExpireLastKnownStates forgets those that are older than KeepLastKnownState.
func (k *Keeper) ExpireLastKnownStates() {
	k.lastKnown.mu.Lock()
	defer k.lastKnown.mu.Unlock()
	maps.DeleteFunc(k.lastKnown.byID, func(_ roster.ID, w LastKnownState) bool { return time.Since(w.heard) > KeepLastKnownState })
}
