// SPDX-License-Identifier: Apache-2.0

// Package atomicfile replaces files as a whole: a reader sees the old content or the new, also after a crash.
// It also records the version of the files in a directory: see Format.
package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
)

// Write replaces the file at path. It returns when the content is on the disk. Only the user of this process can read the new file.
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
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}
