// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package firstrelease migrates the state directory of the first release, 8f2ba74: its location, its main port
// certificate, and its cluster identity. It doesn't read sessions. See CHANGELOG.md for the
// administrator's steps.
package firstrelease

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// Entries of the first release's state directory.
const (
	sessionFile = "sessions.db"
	certFile    = "agent-cert.pem"
	keyFile     = "agent-key.pem"
	clusterDir  = "cluster"
)

// entries is in the order of the move. The session file comes last, so the next start finishes an interrupted move.
var entries = []string{
	"state.version", "cutoffs.journal", // of a later release that has used the old place
	certFile, keyFile, clusterDir, "ended.journal", "killed-local.jsonl", "killed-local.jsonl.old", sessionFile,
}

// MoveState moves the first release's state from the directory above state into state, and gives it to the proxy's
// user. It moves nothing if there is no such state. The directory above belongs to root afterwards, and has no link of
// the proxy's user that root would follow. MoveState needs root.
func MoveState(state string, uid, gid int, log *slog.Logger) error {
	old := filepath.Dir(state)
	hasOld := exists(filepath.Join(old, sessionFile))
	if hasOld && !exists(filepath.Join(state, sessionFile)) {
		if err := move(old, state, uid, gid); err != nil {
			return fmt.Errorf("move the state from %s to %s: %w", old, state, err)
		}
		log.Info("state moved to its new location", "from", old, "to", state)
		return nil
	}
	if hasOld { // the old file knows nothing of later kills
		log.Warn("ignoring a session file in the old location because the state directory already has one: "+
			"delete the old file",
			"old", filepath.Join(old, sessionFile), "state", state)
	}
	info, err := os.Stat(old)
	if err != nil {
		return nil // a missing directory is made later
	}
	// The first release gave it to the proxy's user, and its systemd unit closes it at each start.
	if !isOurs(info) || info.Mode().Perm() == 0o700 && os.Geteuid() == 0 {
		if err := giveToRoot(old); err != nil {
			return err
		}
	}
	return refuseForeignLinks(old, hasOld)
}

// refuseForeignLinks checks the entries of dir that root goes on to use. An operator may link them to another disk. But
// beside the first release's files, the owner of a link proves nothing, because systemd gives all files to root.
func refuseForeignLinks(dir string, hasOld bool) error {
	for _, name := range []string{"state", "audit"} {
		path := filepath.Join(dir, name)
		info, err := os.Lstat(path)
		if err == nil && info.Mode()&fs.ModeSymlink != 0 && (hasOld || !isOurs(info)) {
			return fmt.Errorf("%s is a link that the proxy's user may have created: remove it, "+
				"and use state and audit.dir in the configuration to choose other directories", path)
		}
	}
	return nil
}

// isOurs reports whether a file belongs to root, or to the user of this process.
func isOurs(info fs.FileInfo) bool {
	owner := int(info.Sys().(*syscall.Stat_t).Uid)
	return owner == 0 || owner == os.Geteuid()
}

// giveToRoot takes dir from the proxy's user, who could otherwise replace the audit trail in it.
func giveToRoot(dir string) error { return errors.Join(os.Chown(dir, 0, 0), os.Chmod(dir, 0o711)) }

func move(old, state string, uid, gid int) error {
	sessions, err := os.OpenFile(filepath.Join(old, sessionFile), os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer sessions.Close() // releases the lock
	if err := syscall.Flock(int(sessions.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return fmt.Errorf("an agent is still using it: stop that agent first: %w", err)
	}
	if err := giveToRoot(old); err != nil {
		return err
	}
	root, err := os.OpenRoot(old)
	if err != nil {
		return err
	}
	defer root.Close() // read only
	if err := fs.WalkDir(root.FS(), ".", refuseLinks); err != nil {
		return err
	}
	if err := os.MkdirAll(state, 0o700); err != nil {
		return err
	}
	for _, name := range entries {
		if !exists(filepath.Join(old, name)) {
			continue
		}
		// systemd has given the files to root.
		err := fs.WalkDir(root.FS(), name, func(path string, _ fs.DirEntry, err error) error {
			return errors.Join(err, root.Lchown(path, uid, gid))
		})
		if err == nil {
			err = root.Rename(name, filepath.Join(filepath.Base(state), name))
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(atomicfile.SyncDir(state), atomicfile.SyncDir(old))
}

// refuseLinks is an fs.WalkDirFunc. The old directory belonged to the proxy's user. With a link there, that user could
// make root give away any file, or write the audit trail anywhere.
func refuseLinks(path string, d fs.DirEntry, err error) error {
	if err != nil || d.IsDir() {
		return err
	}
	info, err := d.Info()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Sys().(*syscall.Stat_t).Nlink > 1 {
		return fmt.Errorf("%s is a link or special file, which the agent never creates: remove it, "+
			"or replace it with a copy", path)
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
