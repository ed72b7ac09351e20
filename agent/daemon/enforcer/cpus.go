// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/curfew-proxy/curfew/bpf"
)

// maxProcs returns GOMAXPROCS for the proxy process. Each CPU gets two processors of Go. One is for a loop of the relay,
// which keeps it while it is busy. The other is for handshakes, kills and the collector.
func maxProcs() int {
	cgroup, _ := bpf.OwnCgroup() // without cgroup2, only Go's own number counts
	return 2 * usableCPUs(cgroup, min(runtime.GOMAXPROCS(0), runtime.NumCPU()))
}

// usableCPUs returns how many whole CPUs the limits of a cgroup and of those above it leave of all. It is at least one.
// More busy loops would use up a limit, and then the kernel would pause the whole process, also during a kill.
//
// Go itself reads only the limit of the process's own cgroup, and rounds it up to at least two.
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
