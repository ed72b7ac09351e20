// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
)

// maxProcs returns GOMAXPROCS for a proxy process in a cgroup, which may be empty. Each CPU gets two processors of Go.
// One is for a relay's loop, which keeps it while it is busy. The other is for handshakes, kills and the collector.
func maxProcs(cgroup string) int { return 2 * usableCPUs(cgroup, runtime.GOMAXPROCS(0)) }

// usableCPUs returns how many whole CPUs the limits of a cgroup and of those above it leave of all. It is at least one.
// More busy loops would use up a limit, and then the kernel would pause the whole process, also during a kill.
//
// Go itself reads only the limit of the process's own cgroup. That of the proxy process never has one.
func usableCPUs(cgroup string, all int) int {
	for dir := cgroup; filepath.IsAbs(dir) && dir != "/"; dir = filepath.Dir(dir) {
		text, _ := os.ReadFile(filepath.Join(dir, "cpu.max")) // missing without the controller, and above the mount
		var quota, period int
		if _, err := fmt.Sscan(string(text), &quota, &period); err == nil && period > 0 { // the quota can be "max"
			all = min(all, quota/period)
		}
	}
	return max(all, 1)
}
