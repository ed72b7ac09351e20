// SPDX-License-Identifier: Apache-2.0

// Package configaudit tells the audit trail how the configuration in use differs from the last recorded one. It covers
// each key of config.Config by its tag. It must not see the files that the configuration names, which hold the secrets.
package configaudit

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/atomicfile"
	"github.com/curfew-proxy/curfew/agent/config"
)

// fileName is that of the last recorded snapshot, in the state directory.
const fileName = "recorded-config.json"

// Occasion says what has put a configuration into use. It is the reason of the records.
type Occasion string

// Values of Occasion.
const (
	Start   Occasion = "start" // also of a proxy process after a crash
	Reload  Occasion = "reload"
	Upgrade Occasion = "upgrade"
)

// History remembers the last recorded configuration. Only one goroutine may use it at a time.
type History struct {
	state string
	write func([]api.AuditRecord) error
	last  snapshot // nil: unknown
}

// Open reads the history in a state directory. If it is missing or damaged, the next records have all settings.
// Write must return only when its records are on the disk.
func Open(state string, write func([]api.AuditRecord) error) *History {
	h := &History{state: state, write: write}

	content, err := os.ReadFile(filepath.Join(state, fileName))
	if err != nil || json.Unmarshal(content, &h.last) != nil {
		h.last = nil
	}
	return h
}

// Exists reports whether an agent has recorded its configuration in a state directory.
func Exists(state string) bool {
	_, err := os.Stat(filepath.Join(state, fileName))
	return err == nil
}

// Forget deletes the history in a state directory. Call it if the trail may have later records, as after a restore.
func Forget(state string) error { return os.RemoveAll(filepath.Join(state, fileName)) }

// Record records what has changed. If the trail refuses that, the next call has these changes, too.
func (h *History) Record(c *config.Config, occasion Occasion) error {
	now := snapshotOf(c)
	records := recordsOf(compare(h.last, now), occasion)
	if len(records) == 0 {
		return nil
	}

	if err := h.write(records); err != nil {
		return fmt.Errorf("record the changes: %w", err)
	}
	h.last = now

	content, _ := json.Marshal(now) // strings only
	if err := atomicfile.Write(filepath.Join(h.state, fileName), content); err != nil {
		_ = Forget(h.state) // an outdated file would hide a change back to its values
		return fmt.Errorf("store the recorded configuration: %w", err)
	}
	return nil
}
