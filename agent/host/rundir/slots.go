// SPDX-License-Identifier: Apache-2.0

//go:build linux

package rundir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// SlotDir returns the directory in which proxy processes note their busy database connections. Only they read it.
func SlotDir(run string) string { return filepath.Join(run, "statements") }

// MakeSlotDir makes that directory for the proxy's user.
func MakeSlotDir(run string, uid, gid uint32) error {
	if err := os.Mkdir(SlotDir(run), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return os.Lchown(SlotDir(run), int(uid), int(gid))
}
