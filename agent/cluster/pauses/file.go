// SPDX-License-Identifier: Apache-2.0

package pauses

import (
	"encoding/json"
	"maps"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// FileName is the file in the state directory that keeps a ledger across restarts and upgrades.
const FileName = "clocks.json"

// stored is a ledger in the file.
type stored struct {
	BootID    string              `json:"boot_id"`
	Self      storedClock         `json:"self"`
	Others    []storedClock       `json:"others,omitempty"`
	Witnesses map[string]*witness `json:"witnesses,omitempty"`
	WallBase  time.Duration       `json:"wall_base"`
	Steps     []step              `json:"steps,omitempty"`
}

type storedClock struct {
	Origin session.Origin `json:"origin,omitzero"`
	Pauses List           `json:"pauses,omitempty"`
}

func (l *Ledger) encode(bootID string) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()

	s := stored{BootID: bootID, Self: storedClock{l.self, l.own}, Witnesses: l.witnesses, WallBase: l.wallBase,
		Steps: l.steps}
	for o, list := range l.others {
		s.Others = append(s.Others, storedClock{o, list})
	}
	for _, w := range l.witnesses {
		w.stored = w.Last
	}

	body, _ := json.Marshal(s) // strings and numbers: never fails
	return body
}

// restore fills a new ledger. Of an earlier boot only the pauses stay, because sessions still have those clocks.
func (l *Ledger) restore(body []byte, bootID string) error {
	var s stored
	if err := json.Unmarshal(body, &s); err != nil {
		return err
	}
	maps.DeleteFunc(s.Witnesses, func(_ string, w *witness) bool { return w == nil })

	l.mu.Lock()
	defer l.mu.Unlock()

	for _, c := range append(s.Others, s.Self) {
		if c.Origin != l.self && c.Pauses != nil {
			l.others[c.Origin] = c.Pauses
		}
	}

	maps.Copy(l.witnesses, s.Witnesses)
	if s.Self.Origin != l.self { // another boot, or another cluster
		for node := range s.Witnesses {
			l.forgetLocked(node)
		}
	}

	if s.BootID == bootID {
		l.own = s.Self.Pauses
		l.wallBase = s.WallBase
		l.steps = s.Steps
		l.news = l.own != nil // a crash may have come before the sessions were stored
	}
	return nil
}
