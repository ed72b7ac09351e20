// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// stored is the file of one entry. Later releases read it, so fields may only be added.
type stored struct {
	Service    string             `json:"service"` // SERVICE.CONNECTOR
	Instance   string             `json:"instance"`
	Generation dialout.Generation `json:"generation,omitempty"` // of the connector's name at the first connection
	Label      string             `json:"label"`

	Owner  json.RawMessage `json:"owner"`
	BootID string          `json:"boot_id"` // to which the boot times in Owner belong

	// Empty means that the host found nothing to kill, or confirmed that nothing survived, so its silence hides nothing.
	Empty       bool      `json:"empty,omitempty"`
	End         string    `json:"end,omitempty"`
	SilentSince time.Time `json:"silent_since,omitzero"` // the host's first failure to answer
}

// Values of stored.End.
const (
	endTerminate = "terminate" // with SIGTERM first
	endKill      = "kill"
)

const fileName = "%016x.json"

func (l *Ledger) pathOf(id uint64) string { return filepath.Join(l.Dir, fmt.Sprintf(fileName, id)) }

// load adds the files that the Ledger doesn't have yet.
func (l *Ledger) load() {
	files, err := os.ReadDir(l.Dir)

	l.mu.Lock()
	defer l.mu.Unlock()

	reported := l.damaged
	l.damaged = map[string]error{}
	note := func(path string, err error) {
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			return
		}
		l.damaged[path] = err
		if reported[path] == nil {
			l.Log.Error("kills may miss processes on a connector's host", "file", path, "error", err)
		}
	}

	note(l.Dir, err)
	for _, f := range files {
		var id uint64
		if _, err := fmt.Sscanf(f.Name(), fileName, &id); err == nil && l.entries[id] == nil {
			note(l.pathOf(id), l.readLocked(id))
		}
	}
}

// damage describes a file that can't be read, or returns "".
func (l *Ledger) damage() string {
	if l == nil {
		return ""
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	for path, err := range l.damaged {
		return fmt.Sprintf("%s: %v", path, err)
	}
	return ""
}

func (l *Ledger) readLocked(id uint64) error {
	data, err := os.ReadFile(l.pathOf(id))
	if err != nil {
		return err
	}
	var s stored
	if err := json.Unmarshal(data, &s); err != nil {
		return err
	}
	if id != idOf(s.Instance, s.Label) {
		return errors.New("the file doesn't match its name")
	}

	if s.BootID != l.BootID { // the login began before any kill of this boot
		o := decodeOwner(&procmark.Login{Service: s.Service, Owner: s.Owner})
		o.Began = 1
		o.Until = max(l.Clock.Boot().Add(o.Session.Deadline.Sub(l.Clock.Wall())), 1)
		if s.Owner, err = json.Marshal(o); err != nil {
			return err
		}
		s.BootID = l.BootID
	}

	l.entries[id] = l.newEntry(id, s)
	l.entries[id].isOnDisk = true
	return nil
}

// write stores an entry, unless the disk has it already. After an error, the next flush tries again.
func (l *Ledger) write(e *entry) error {
	l.writing.Lock()
	defer l.writing.Unlock()

	l.mu.Lock()
	isDue := l.entries[e.id] == e && (e.isDirty || !e.isOnDisk)
	e.isDirty = false
	s := e.stored
	l.mu.Unlock()
	if !isDue {
		return nil
	}

	data, err := json.Marshal(s)
	if err == nil {
		err = errors.Join(os.MkdirAll(l.Dir, 0o700), atomicfile.Write(l.pathOf(e.id), data))
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	e.isOnDisk = e.isOnDisk || err == nil && s.Empty == e.Empty
	e.isDirty = e.isDirty || err != nil
	return err
}

// flush stores the entries that have changed.
func (l *Ledger) flush() {
	l.mu.Lock()
	var dirty []*entry
	for _, e := range l.entries {
		if e.isDirty {
			dirty = append(dirty, e)
		}
	}
	l.mu.Unlock()

	for _, e := range dirty {
		if err := l.write(e); err != nil {
			l.Log.Debug("login behind a connector not stored", "error", err) // the other stores report a bad disk
			return
		}
	}
}

func (l *Ledger) dropLocked(e *entry) {
	if l.entries[e.id] == e {
		delete(l.entries, e.id)
		_ = os.Remove(l.pathOf(e.id)) // otherwise load finds it, and it's dropped again
	}
}
