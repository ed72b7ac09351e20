// SPDX-License-Identifier: Apache-2.0

package atomicfile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// ErrNewer means that a later release has written a directory, in a format that this one does not know.
var ErrNewer = errors.New("it was written by a newer Curfew")

// Format is the format of the files in a directory. The file NAME.version there has its number. A directory without
// that file has version 1.
type Format struct {
	Name    string
	Version int         // the newest that this program reads, and the one that it writes
	Mode    fs.FileMode // of the version file; zero: only for this user
}

// maxVersionFile is how many bytes of a version file are read.
const maxVersionFile = 32

func (f Format) path(dir string) string { return filepath.Join(dir, f.Name+".version") }

// Check returns an error if this program must not use the files in dir. It changes nothing, and dir may be missing.
func (f Format) Check(dir string) error {
	_, err := f.read(dir)
	return err
}

// Claim is Check for a program that goes on to write to dir, which must exist. It also records the version.
func (f Format) Claim(dir string) error {
	have, err := f.read(dir)
	if err != nil || have == f.Version {
		return err
	}
	err = write(f.path(dir), fmt.Appendln(nil, f.Version), cmp.Or(f.Mode, private))
	if err != nil && f.Version > 1 { // version 1 needs no file, and the agent must start on a full disk
		return fmt.Errorf("write %s: %w", f.path(dir), err)
	}
	return nil
}

// read returns the recorded version, or 0 if there is none.
func (f Format) read(dir string) (int, error) {
	file, err := os.Open(f.path(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer file.Close() // read only
	text, err := io.ReadAll(io.LimitReader(file, maxVersionFile))
	if err != nil {
		return 0, err
	}
	have, err := strconv.Atoi(strings.TrimSpace(string(text)))
	switch {
	case err != nil || have < 1:
		return 0, fmt.Errorf("%s has no version number: restore it, or delete it if you've never run a newer "+
			"Curfew on this host", file.Name())
	case have > f.Version:
		return 0, fmt.Errorf("%s: %w (%s format %d; this version reads up to %d). It was left unchanged: "+
			"use the newer Curfew",
			dir, ErrNewer, f.Name, have, f.Version)
	}
	return have, nil
}
