// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// An entry that expires has not shown the end of its statement. So the list remembers whose it was, and no order says
// that none of that person's statements runs.

const (
	// RememberExpired is how long the list remembers that. Hardly any statement runs longer.
	RememberExpired = 7 * 24 * time.Hour
	// maxForgotten limits the notes. Beyond it, one note stands for everybody.
	maxForgotten = 50

	forgottenFile = "forgotten" // in Config.Dir; it has a list of Forgotten
)

// Forgotten notes that a statement is no longer reported, although it may still run. Later releases read it.
type Forgotten struct {
	// Issuer and Subject are those of its owner. They are empty if it can be anybody's.
	Issuer  string    `json:"issuer,omitempty"`
	Subject string    `json:"subject,omitempty"`
	At      time.Time `json:"at"`
}

type forgotten struct {
	notes  []Forgotten
	loaded bool
}

// Forgotten returns the notes of the last RememberExpired. A gap that is over has one for everybody.
func (l *List) Forgotten() []Forgotten {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.findGapLocked()
	notes := slices.Clone(l.forgottenLocked())
	if age := time.Since(l.gap.Until); age > 0 && age < RememberExpired {
		notes = append(notes, Forgotten{At: l.gap.Until})
	}
	return notes
}

// forgottenLocked reads the file once, and drops the notes that are too old.
func (l *List) forgottenLocked() []Forgotten {
	f := &l.forgotten
	if !f.loaded && l.cfg.Dir != "" {
		f.loaded = true

		content, err := os.ReadFile(filepath.Join(l.cfg.Dir, forgottenFile))
		if !errors.Is(err, fs.ErrNotExist) && json.Unmarshal(content, &f.notes) != nil {
			f.notes = []Forgotten{{At: time.Now()}}
			l.saveForgottenLocked()
		}
	}

	f.notes = slices.DeleteFunc(f.notes, func(n Forgotten) bool { return time.Since(n.At) > RememberExpired })
	return f.notes
}

// forgetLocked notes that an entry has expired.
func (l *List) forgetLocked(e *Entry) {
	notes := l.forgottenLocked()
	note := Forgotten{Issuer: e.Owner.Identity.Issuer, Subject: e.Owner.Identity.Subject, At: time.Now()}
	isSame := func(n Forgotten) bool { return n.Issuer == note.Issuer && n.Subject == note.Subject }
	if len(notes) >= maxForgotten && !slices.ContainsFunc(notes, isSame) {
		note = Forgotten{At: note.At}
	}

	switch i := slices.IndexFunc(notes, isSame); {
	case i < 0:
		l.forgotten.notes = append(notes, note)
	case note.At.Sub(notes[i].At) > time.Minute:
		notes[i] = note
	default: // many entries can expire together, and each write waits for the disk
		return
	}
	l.saveForgottenLocked()
}

func (l *List) saveForgottenLocked() {
	if l.cfg.Dir == "" || l.retired.Load() {
		return
	}

	content, _ := json.Marshal(l.forgotten.notes) // none of its types can fail
	if err := atomicfile.Write(filepath.Join(l.cfg.Dir, forgottenFile), content); err != nil {
		l.cfg.Log.Error("the note about an expired statement was not saved", "error", err)
	}
}
