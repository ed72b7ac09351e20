// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

const (
	fileSuffix = ".json"
	// countSuffix is for the number of statements that an old process has canceled. It writes that before it deletes
	// their file. Without it, they have finished by themselves, and may have committed.
	countSuffix = ".stopped"
)

// savedEntry is the content of a file. Its Target can have a cancel key of PostgreSQL, but no password and no SQL.
type savedEntry struct {
	Entry
	// Unreported says that an old process has written the file. It has no audit trail.
	Unreported bool `json:"unreported,omitempty"`
}

func (l *List) pathOf(key string) string { return filepath.Join(l.cfg.Dir, key+fileSuffix) }

// saveLocked writes the file of an entry. It does not wait for the disk, because a kill may be waiting.
func (l *List) saveLocked(it *item) {
	if l.cfg.Dir == "" {
		return
	}
	if err := l.write(savedEntry{it.Entry, it.unreported}); err != nil {
		l.cfg.Log.Error("a statement that may still be running was not saved: a restart will forget it",
			"session", it.Session, "service", it.Service, "error", err)
		return
	}
	it.saved = true
}

func (l *List) write(e savedEntry) error {
	content, err := json.Marshal(e)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(l.cfg.Dir, 0o700); err != nil {
		return err
	}

	f, err := os.CreateTemp(l.cfg.Dir, "new-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())

	_, err = f.Write(content)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), l.pathOf(e.Key))
}

func (l *List) deleteFile(key string) {
	if l.cfg.Dir != "" {
		_ = os.Remove(l.pathOf(key)) // a file that stays is only checked once more
	}
}

func (l *List) countPathOf(key string) string { return filepath.Join(l.cfg.Dir, key+countSuffix) }

func (l *List) leaveCount(key string) {
	if l.cfg.Dir != "" {
		_ = os.WriteFile(l.countPathOf(key), []byte(strconv.Itoa(l.killed(key))), 0o600) // or the order warns
	}
}

// takeCount returns the number from leaveCount, or zero.
func (l *List) takeCount(key string) int {
	if l.cfg.Dir == "" || l.retired.Load() {
		return 0
	}

	content, _ := os.ReadFile(l.countPathOf(key))
	_ = os.Remove(l.countPathOf(key)) // usually there is none
	count, _ := strconv.Atoi(string(content))
	return count
}

// loadLocked reads the file of an entry, if there is one.
func (l *List) loadLocked(key string, tried session.Instant) {
	if l.cfg.Dir == "" {
		return
	}
	content, err := os.ReadFile(l.pathOf(key))
	if err != nil {
		return
	}

	var e savedEntry
	if err := json.Unmarshal(content, &e); err != nil || e.Key != key {
		l.cfg.Log.Error("the file for a statement that may still be running is damaged", "file", l.pathOf(key), "error", err)
		l.deleteFile(key)
		return
	}

	if _, over := l.ended[key]; over && !e.NotVisible {
		l.deleteFile(key)
		return
	}

	switch it := l.items[key]; {
	case it == nil:
	case e.NotVisible:
		l.dropLocked(it)
	case it.Awaited && e.Awaited: // see Renew and CancelFailed
		it.Until = e.Until
		it.CancelUntil = e.CancelUntil
		return
	case it.secondHand() && e.Why == WhyUnreported && e.CancelUntil.Equal(it.CancelUntil):
		return // it's still the file that this process wrote or read, so no other process has taken over
	default:
		it.learn(e.Entry)
		it.inherited = true
		return
	}

	l.findOwner(&e.Entry)
	it := l.insertLocked(e.Entry, tried)
	it.saved = true
	it.inherited = true
	if e.Unreported { // the file stays as it is: a write could bring it back just after the old process has deleted it
		l.reportLocked(it.Entry, it.listing())
	}
}

// refreshLocked takes over what other processes have written, removed, or left behind in a crash.
func (l *List) refreshLocked() {
	if l.cfg.Dir == "" || l.retired.Load() {
		return
	}
	l.findGapLocked()
	defer l.readSlotsLocked()

	files, err := os.ReadDir(l.cfg.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return
	}

	present := map[string]bool{}
	var counted []string
	for _, f := range files {
		if key, isCount := strings.CutSuffix(f.Name(), countSuffix); isCount {
			counted = append(counted, key)
		}

		key, isEntry := strings.CutSuffix(f.Name(), fileSuffix)
		present[key] = isEntry
		if it := l.items[key]; isEntry && (it == nil || it.secondHand() || it.Awaited) {
			l.loadLocked(key, 0)
		}
	}

	for key, it := range l.items {
		if it.saved && !present[key] {
			l.endLocked(key, 0)
		}
	}
	for _, key := range counted {
		if !present[key] { // it can have ended before this process saw its file
			l.endLocked(key, 0)
		}
	}
}

// secondHand reports whether the process of the connection may still say more about an entry.
func (it *item) secondHand() bool { return it.Target == nil && it.Why == WhyUnreported }

// WhyUnreported is Entry.Why if the relay of a connection has not listed its statements itself.
const WhyUnreported = phrase.Unreported
