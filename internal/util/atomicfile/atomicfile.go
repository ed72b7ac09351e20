// SPDX-License-Identifier: Apache-2.0

// Package atomicfile replaces files atomically: a reader sees either the old content or the new, even after a crash. It
// also records the format version of the files in a directory; see Format.
package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// Write replaces the file at path. It returns when the content and the name are on the disk. Only the user of this
// process can read the new file. After an error, the file has the old content or the new.
func Write(path string, content []byte) error { return write(path, content, private) }

const private = 0o600

func write(path string, content []byte, mode os.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".new-*") // mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // fails after the rename
	if _, err = f.Write(content); err == nil && mode != private {
		err = f.Chmod(mode)
	}
	if err := errors.Join(err, syncFile(f), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// syncFile is a variable for tests.
var syncFile = (*os.File).Sync

// SyncDir returns when the names in a directory are on the disk. Until then, a loss of power can undo the creation,
// renaming or removal of a file. It does nothing on Windows, and on file systems that cannot sync a directory.
func SyncDir(path string) error {
	if runtime.GOOS == "windows" {
		return nil
	}

	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close() // read only

	err = syncFile(dir)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}
