// SPDX-License-Identifier: Apache-2.0

package standing

import (
	"maps"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

// KeepLastWord is how long the last word of a removed node counts. A stolen one cannot make its removal fail for longer.
const KeepLastWord = time.Hour

// LastWord is what a former member has last said about itself: in its record, or in a report.
type LastWord struct {
	Facts          quorum.Member // without a lease
	StopsIfRemoved bool
	Leftovers      []byte // see Config.Leftovers

	heard time.Time
}

// lastWords keeps them in memory only: after a restart, the warning about a former member just stays. It is safe for
// concurrent use.
type lastWords struct {
	mu   sync.Mutex
	byID map[roster.ID]LastWord
}

// LastWordOf returns the zero LastWord for a node that was not removed lately.
func (k *Keeper) LastWordOf(id roster.ID) LastWord {
	k.lastWords.mu.Lock()
	defer k.lastWords.mu.Unlock()
	return k.lastWords.byID[id]
}

// keepRecord is called before a record is dropped.
func (w *lastWords) keepRecord(r Record) {
	if r.id == "" {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.byID[r.id] = LastWord{Facts: r.facts(), StopsIfRemoved: r.StopsIfRemoved, Leftovers: r.Leftovers,
		heard: time.Now()}
}

// NoteLastWord keeps the leftovers that a removed node has reported.
func (k *Keeper) NoteLastWord(id roster.ID, leftovers []byte) {
	k.lastWords.mu.Lock()
	defer k.lastWords.mu.Unlock()
	k.lastWords.byID[id] = LastWord{Leftovers: leftovers, heard: time.Now()}
}

// ExpireLastWords forgets those that are older than KeepLastWord.
func (k *Keeper) ExpireLastWords() {
	k.lastWords.mu.Lock()
	defer k.lastWords.mu.Unlock()
	maps.DeleteFunc(k.lastWords.byID, func(_ roster.ID, w LastWord) bool { return time.Since(w.heard) > KeepLastWord })
}
