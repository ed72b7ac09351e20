// SPDX-License-Identifier: Apache-2.0

// Package configaudit records in the audit log how the active configuration differs from the last recorded one. It
// covers every key of config.Config by its tag. It must not see the files that the configuration refers to, because
// they contain the secrets.
package configaudit

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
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
	return &History{state: state, write: write, last: read(state)}
}

// maxFile limits what read takes into memory, in bytes.
const maxFile = 256 << 20

// read returns the last recorded snapshot, or nil. Root calls it too, on a directory that the proxy process can write,
// so it neither follows a link nor waits for a pipe.
func read(state string) (last snapshot) {
	f, err := os.OpenFile(filepath.Join(state, fileName), os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	defer f.Close()

	if json.NewDecoder(io.LimitReader(f, maxFile)).Decode(&last) != nil {
		return nil
	}
	return last
}

// WasInUse returns a config.Hooks.WasInUse for one load of a configuration.
func WasInUse() func(state string, part *config.Config) bool {
	var last snapshot
	return func(state string, part *config.Config) bool {
		if last == nil {
			last = read(state)
		}
		for key, value := range snapshotOf(part) {
			if last[key] != value {
				return false
			}
		}
		return true
	}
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
