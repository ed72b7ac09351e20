// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

var terminalName = lazy.Regexp(`^/dev/(pts/|tty[A-Za-z]*)\d+$`)

// ofMaster returns the terminals that the master in the background has open. Each ssh hands its own to the master for
// as long as it uses the connection. Known is false on a system without Linux's /proc.
//
// The master has the other end of our standard input. It is a copy of the parent that has begun a new session.
func ofMaster(parent int) (paths []string, known bool) {
	pipe, err := os.Readlink("/proc/self/fd/0")
	if err != nil {
		return nil, false
	}

	processes, _ := os.ReadDir("/proc") // it has just answered
	for _, p := range processes {
		pid, err := strconv.Atoi(p.Name())
		if err != nil || pid == parent || pid == os.Getpid() || !leadsSession(pid) {
			continue
		}
		if files := openFiles(p.Name()); slices.Contains(files, pipe) {
			paths = append(paths, files...)
		}
	}

	paths = slices.DeleteFunc(paths, func(path string) bool { return !terminalName().MatchString(path) })
	slices.Sort(paths)
	return slices.Compact(paths), true
}

// openFiles returns none for the process of another user.
func openFiles(pid string) (files []string) {
	links, _ := filepath.Glob("/proc/" + pid + "/fd/*") // the pattern is valid
	for _, link := range links {
		if file, err := os.Readlink(link); err == nil {
			files = append(files, file)
		}
	}
	return files
}
