// SPDX-License-Identifier: Apache-2.0

//go:build unix

package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestWriteSyncsTheDirectoryAfterTheRename(t *testing.T) {
	t.Cleanup(func() { syncFile = (*os.File).Sync })

	for answer, want := range map[error]error{nil: nil, syscall.EINVAL: nil, syscall.EIO: syscall.EIO} {
		dir := t.TempDir()
		path := filepath.Join(dir, "file")

		var synced []byte
		syncFile = func(f *os.File) error {
			if f.Name() != dir {
				return nil
			}
			synced, _ = os.ReadFile(path)
			return answer
		}

		if err := Write(path, []byte("new")); !errors.Is(err, want) || string(synced) != "new" {
			t.Errorf("the sync answers %v: Write returns %v, and has synced %q", answer, err, synced)
		}
	}
}
