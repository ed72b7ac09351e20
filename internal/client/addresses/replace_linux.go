// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// replaceFile gives a file of the system a new content. Unlike atomicfile.Write, it keeps a symbolic link, a mount, the
// owner, the mode and the SELinux label. All users can read a new file. The caller must have the lock.
func replaceFile(path, content string) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	} else if _, err := os.Readlink(path); err == nil {
		return fmt.Errorf("%s is a broken symbolic link", path)
	}

	err := renameOver(path, content)
	isMounted := errors.Is(err, unix.EBUSY) || errors.Is(err, unix.EROFS)
	if isMounted {
		err = overwrite(path, content)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

func renameOver(path, content string) error {
	next := path + ".curfew-new"
	_ = os.Remove(next) // left by an interruption
	f, err := os.OpenFile(next, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(next) // fails after the rename

	_, err = f.WriteString(content)
	if err := errors.Join(err, copyAttributes(f, path), f.Sync(), f.Close()); err != nil {
		return err
	}

	if err := os.Rename(next, path); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}

func copyAttributes(to *os.File, from string) error {
	var old unix.Stat_t
	err := unix.Stat(from, &old)
	if errors.Is(err, fs.ErrNotExist) {
		return to.Chmod(0o644)
	}
	if err != nil {
		return err
	}

	err = errors.Join(to.Chown(int(old.Uid), int(old.Gid)), to.Chmod(fs.FileMode(old.Mode).Perm()))
	value := make([]byte, 4096)
	for _, name := range []string{"security.selinux", "system.posix_acl_access"} {
		if n, missing := unix.Getxattr(from, name, value); missing == nil {
			_ = unix.Fsetxattr(int(to.Fd()), name, value[:n], 0) // some file systems have one label for all files
		}
	}
	return err
}

// overwrite changes a file in place, with one write. It reserves the room first, and fills a shorter content with empty
// lines until the file is cut, so that the file is valid between all steps.
func overwrite(path, content string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close() // Sync reports the errors

	info, err := f.Stat()
	if err != nil {
		return err
	}
	padded := content + strings.Repeat("\n", max(0, int(info.Size())-len(content)))

	err = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, int64(len(padded)))
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) { // not all file systems can reserve room
		return err
	}

	if _, err := f.WriteString(padded); err != nil {
		return err
	}
	return errors.Join(f.Truncate(int64(len(content))), f.Sync())
}
