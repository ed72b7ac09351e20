// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// A power cut takes the slots, and so does a crash after which the run directory is emptied. Nobody then knows which
// statements were running. So a note on the disk says that slots are in use, until the agent stops in order.

const (
	gapFile = "gap" // in Config.Dir; it has a gapNote
	// canaryFile is in Config.SlotDir, and gets lost with the slots.
	canaryFile = "in-use"
)

// gapNote is stored. Later releases read it.
type gapNote struct {
	InUse  bool   `json:"in_use,omitempty"`
	BootID string `json:"boot_id,omitempty"`
	Canary bool   `json:"canary,omitempty"` // canaryFile was written
	// Until is the end of the time in which lost statements are taken to be running.
	Until time.Time `json:"until,omitzero"`
}

type gap struct {
	gapNote
	loaded bool
}

// UnknownUntil returns the end of the time in which statements may run that the list has lost. It is zero outside of
// such a time.
func (l *List) UnknownUntil() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.findGapLocked()
	if time.Now().After(l.gap.Until) {
		return time.Time{}
	}
	return l.gap.Until
}

// findGapLocked reads the note once, and begins a gap if the slots that it speaks of are lost.
func (l *List) findGapLocked() {
	if l.gap.loaded || l.cfg.Dir == "" {
		return
	}
	l.gap.loaded = true

	content, err := os.ReadFile(filepath.Join(l.cfg.Dir, gapFile))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	damaged := json.Unmarshal(content, &l.gap.gapNote) != nil

	_, err = os.Stat(filepath.Join(l.cfg.SlotDir, canaryFile))
	slotsAreGone := l.gap.BootID != l.cfg.BootID || (l.gap.Canary && err != nil)
	if damaged || (l.gap.InUse && slotsAreGone) {
		l.cfg.Log.Warn("the agent was not shut down cleanly: earlier database statements are unknown")
		l.saveGapLocked(gapNote{Until: time.Now().Add(Lifetime)})
	}
}

func (l *List) markInUse() {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.findGapLocked()
	err := os.WriteFile(filepath.Join(l.cfg.SlotDir, canaryFile), nil, 0o600) // if this fails, the slots are in Dir
	l.saveGapLocked(gapNote{InUse: true, BootID: l.cfg.BootID, Canary: err == nil, Until: l.gap.Until})
}

// Close notes that the agent stops in order. Call it when all connections have ended. It does nothing after Retire.
func (l *List) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.refreshLocked() // it takes over the slots of old processes
	if l.gap.InUse {
		l.saveGapLocked(gapNote{Until: l.gap.Until})
	}
}

func (l *List) saveGapLocked(note gapNote) {
	if l.cfg.Dir == "" || l.retired.Load() {
		return
	}
	l.gap.gapNote = note

	content, _ := json.Marshal(note) // none of its types can fail
	err := os.MkdirAll(l.cfg.Dir, 0o700)
	if err == nil {
		err = atomicfile.Write(filepath.Join(l.cfg.Dir, gapFile), content)
	}
	if err != nil {
		l.cfg.Log.Error("the marker for detecting a power failure was not saved", "error", err)
	}
}
