// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"maps"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/internal/quorum"
)

// keepLastWord is how long the last word of a removed node counts. A stolen one cannot make its removal fail for longer.
const keepLastWord = time.Hour

// lastWord is what a former member has last said about itself: in its record, or in a report.
type lastWord struct {
	facts          quorum.Member // without a lease
	stopsIfRemoved bool
	leftovers      []byte // see Config.Leftovers

	heard time.Time
}

// lastWords keeps them in memory only: after a restart, the warning about a former member just stays. It is safe for
// concurrent use.
type lastWords struct {
	mu   sync.Mutex
	byID map[string]lastWord
}

// get returns the zero lastWord for any other node.
func (w *lastWords) get(id string) lastWord {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.byID[id]
}

// keepRecord is called before a record is dropped.
func (w *lastWords) keepRecord(r record) {
	if r.id == "" {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.byID[r.id] = lastWord{facts: r.facts(), stopsIfRemoved: r.StopsIfRemoved, leftovers: r.Leftovers, heard: time.Now()}
}

func (w *lastWords) keepReport(id string, leftovers []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.byID[id] = lastWord{leftovers: leftovers, heard: time.Now()}
}

func (w *lastWords) expire() {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.byID, func(_ string, word lastWord) bool { return time.Since(word.heard) > keepLastWord })
}

// LeftoversOfRemoved is like Leftovers for the former members with a name or an ID. An empty text stands for all of
// them. A nil Node has none.
func (n *Node) LeftoversOfRemoved(text string) map[string][]byte {
	if n == nil {
		return nil
	}

	all := map[string][]byte{}
	for _, r := range n.cfg.Identity.MayServe() {
		isMeant := text == "" || isCalled(r.Node, r.Name, text)
		isRecent := n.cfg.Clock.Wall().Sub(time.Unix(r.At, 0)) < keepLastWord
		if leftovers := n.lastWords.get(r.Node).leftovers; isMeant && isRecent && len(leftovers) > 0 {
			all[r.Name] = append(all[r.Name], leftovers...)
		}
	}
	return all
}
