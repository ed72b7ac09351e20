// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf/bpffs"
)

// pinDir is the directory with the pins of an instance. The agent holds a lock on it as long as it runs.
type pinDir struct {
	path string
	lock *os.File
}

// takePinDir creates the directory of an instance if necessary, and locks it.
func takePinDir(instance string) (*pinDir, error) {
	root, err := bpffs.Need()
	if err != nil {
		return nil, err
	}
	path := filepath.Join(root, "curfew", instance)
	for {
		if err := os.MkdirAll(path, 0o700); err != nil {
			return nil, hint("create pin directory", err)
		}
		d, err := lockPinDir(path)
		if !errors.Is(err, os.ErrNotExist) { // else its last owner has just removed it
			return d, err
		}
	}
}

func lockPinDir(path string) (*pinDir, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	d := &pinDir{path: path, lock: f}
	if err := d.verify(); err != nil {
		_ = f.Close() // read only
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close() // read only
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("%s: %w", path, ErrRunning)
		}
		return nil, fmt.Errorf("lock pin directory: %w", err)
	}
	locked, err1 := f.Stat()
	current, err2 := os.Stat(path)
	if err1 != nil || err2 != nil || !os.SameFile(locked, current) {
		_ = f.Close() // read only
		return nil, os.ErrNotExist
	}
	return d, nil
}

// verify returns an error if other users can write to the directory.
func (d *pinDir) verify() error {
	var st unix.Stat_t
	if err := unix.Fstat(int(d.lock.Fd()), &st); err != nil {
		return fmt.Errorf("pin directory: %w", err)
	}
	if st.Uid != 0 && st.Uid != uint32(os.Geteuid()) || st.Mode&0o077 != 0 {
		return fmt.Errorf("pin directory %s has owner %d and mode %o; it must be owned by root and "+
			"inaccessible to others", d.path, st.Uid, st.Mode&0o777)
	}
	return nil
}

// recoverStale ends the processes and connections of a killed agent, and removes its pins. It does not read the old maps,
// because another version may have created them.
func (d *pinDir) recoverStale() error {
	id, err := gatedCgroup(filepath.Join(d.path, "gate_egress"))
	if err != nil {
		return err
	}
	if _, err := EndCgroup(id); err != nil {
		return err
	}
	return d.empty()
}

func (d *pinDir) empty() error {
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return fmt.Errorf("read pin directory: %w", err)
	}
	for _, e := range entries {
		if err := os.Remove(filepath.Join(d.path, e.Name())); err != nil {
			return fmt.Errorf("remove pin: %w", err)
		}
	}
	return nil
}

// remove deletes the pins and the directory. It keeps the lock.
func (d *pinDir) remove() error {
	if err := d.empty(); err != nil {
		return err
	}
	if err := os.Remove(d.path); err != nil {
		return fmt.Errorf("remove pin directory: %w", err)
	}
	_ = os.Remove(filepath.Dir(d.path)) // fails while other instances are in it
	return nil
}

func (d *pinDir) unlock() error { return d.lock.Close() }
