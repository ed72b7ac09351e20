// SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime/debug"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"
)

// openDB opens the file and checks all of it. Otherwise bbolt could later crash the process because of a damaged page.
func openDB(path string) (db *bbolt.DB, err error) {
	existed := fileExists(path)
	if existed {
		if err := checkAlone(path); err != nil {
			return nil, err
		}
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer faultsAsErrors(path, &err)
	db, err = bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockWait, FreelistType: bbolt.FreelistMapType})
	switch {
	case errors.Is(err, berrors.ErrTimeout):
		return nil, inUse(path)
	case errors.Is(err, fs.ErrPermission): // the file may be good
		return nil, err
	case err != nil && existed:
		return nil, damaged(path, err)
	case err != nil:
		return nil, fmt.Errorf("create %s: %w", path, err)
	}
	if err := check(db); err != nil {
		_ = db.Close() // err is more important
		return nil, damaged(path, err)
	}
	return db, nil
}

// lockWait is how long to wait for another agent that is just stopping.
const lockWait = time.Second

func inUse(path string) error {
	return fmt.Errorf("%s is in use: another agent is running with this state directory", path)
}

// checkAlone calls checkPages with the lock of bbolt, so that no other process writes to the file.
func checkAlone(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close() // releases the lock
	for until := time.Now().Add(lockWait); ; time.Sleep(lockWait / 20) {
		err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			break
		}
		if !errors.Is(err, unix.EWOULDBLOCK) || time.Now().After(until) {
			return inUse(path)
		}
	}
	if err := checkPages(f); err != nil {
		return damaged(path, err)
	}
	return nil
}

func fileExists(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Size() > 0
}

// check runs bbolt's own check, after checkPages has made sure that it cannot crash.
func check(db *bbolt.DB) error {
	return db.View(func(tx *bbolt.Tx) error {
		var errs []error
		for err := range tx.Check() {
			errs = append(errs, err)
		}
		return errors.Join(errs...)
	})
}

// faultsAsErrors turns a panic of bbolt because of a damaged file into an error.
func faultsAsErrors(path string, err *error) {
	if r := recover(); r != nil {
		*err = damaged(path, fmt.Errorf("%v", r))
	}
}
