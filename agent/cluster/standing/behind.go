// SPDX-License-Identifier: Apache-2.0

package standing

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// behindFile exists while this node may lack ends and locks whose commands have exited with 0.
const behindFile = "behind"

// joined is the content of behindFile if the only reason for it is a new key.
const joined = "joined\n"

// NoteBehind notes in Config.Dir that a node may have lost state, as after a restore. It then serves nobody before it has
// compared its sessions, also with start_alone.
func NoteBehind(dir string) error { return atomicfile.Write(filepath.Join(dir, behindFile), nil) }

// NoteJoined is NoteBehind for a node that has stored a new key, and has not run with it yet.
func NoteJoined(dir string) error {
	return atomicfile.Write(filepath.Join(dir, behindFile), []byte(joined))
}

// StartAfresh is NoteBehind for a node that gets a new key. It also deletes the records and the lease of the old one.
func StartAfresh(dir string) error {
	if err := NoteBehind(dir); err != nil {
		return err
	}

	for _, file := range []string{recordsFile, leaseFile} {
		if err := os.RemoveAll(filepath.Join(dir, file)); err != nil {
			return err
		}
	}
	return nil
}

// IsBehind reports whether there was no comparison since NoteBehind.
func (k *Keeper) IsBehind() bool {
	_, err := os.Stat(filepath.Join(k.cfg.Dir, behindFile))
	return !errors.Is(err, fs.ErrNotExist)
}

// hasJustJoined reports whether this node is behind, but has lost nothing that it stored under its key.
func (k *Keeper) hasJustJoined() bool {
	why, err := os.ReadFile(filepath.Join(k.cfg.Dir, behindFile))
	return err == nil && string(why) == joined
}

// ClearBehind undoes NoteBehind.
func (k *Keeper) ClearBehind() {
	if err := os.Remove(filepath.Join(k.cfg.Dir, behindFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		k.cfg.Log.Error("start_alone will have no effect at the next start", "error", err)
	}
}
