// SPDX-License-Identifier: Apache-2.0

//go:build unix

package config

import (
	"os"
	"syscall"
)

// readableBy reports whether a user can read a file as its owner, or through its group.
func readableBy(path string, uid, gid uint32) bool {
	fi, err := os.Stat(path)
	if err != nil {
		return false
	}
	owner := fi.Sys().(*syscall.Stat_t)
	return owner.Uid == uid || owner.Gid == gid && fi.Mode().Perm()&0o040 != 0
}
