// SPDX-License-Identifier: Apache-2.0

//go:build linux

package health

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/api"
)

// leastFree is the part of a disk that should be free.
const leastFree = 0.05

// roomForSignIns, in bytes, is enough for those that are under way.
const roomForSignIns = 1 << 20

// HasRoom reports whether the disk of the state directory can take new sessions.
func HasRoom(state string) bool {
	var fs unix.Statfs_t
	if unix.Statfs(state, &fs) != nil || fs.Blocks == 0 {
		return true // the store will tell
	}
	return fs.Bavail*uint64(fs.Bsize) >= roomForSignIns
}

// diskProblems reports a directory on a disk that is nearly full. Key is its key in the configuration.
func diskProblems(key, dir string) []api.Problem {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil || fs.Blocks == 0 { // the parts that write there report errors
		return nil
	}
	free := float64(fs.Bavail) / float64(fs.Blocks)
	if free >= leastFree {
		return nil
	}

	text := fmt.Sprintf("the disk that holds %s (%s) is nearly full: %.0f%% free", dir, key, 100*free)
	return []api.Problem{{About: api.AboutDisk, Text: text,
		Hint: "free up space; if the disk fills up, sign-ins will need another node and audit records will be lost"}}
}
