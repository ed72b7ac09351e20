// SPDX-License-Identifier: Apache-2.0

// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// orphanGrace is how long an orphan has between SIGTERM and SIGKILL. An agent uses it to remove its cgroup.
const orphanGrace = 5 * time.Second

// reapOrphans collects the children of this process that have exited, and returns the others. It leaves one child to
// whoever started it.
func reapOrphans(except int) (running []int) {
	lists, _ := filepath.Glob("/proc/self/task/*/children") // the pattern is valid
	for _, list := range lists {
		text, _ := os.ReadFile(list) // the thread may be gone
		for field := range strings.FieldsSeq(string(text)) {
			pid, _ := strconv.Atoi(field)
			if pid == except {
				continue
			}
			if reaped, _ := unix.Wait4(pid, nil, unix.WNOHANG, nil); reaped != pid {
				running = append(running, pid)
			}
		}
	}
	return running
}

// endOrphans ends what a test program has left running. After a timeout or a crash, that is all its agents and servers,
// which would keep the namespaces and their BPF programs alive.
func endOrphans() {
	asked := map[int]bool{}

	// The children of each orphan become orphans in turn. One that is stuck in the kernel can't be helped.
	for began := time.Now(); time.Since(began) < Patience; time.Sleep(10 * time.Millisecond) {
		running := reapOrphans(0)
		if len(running) == 0 {
			return
		}

		// A child's ID can't be reused until it is reaped, so these signals reach no other process.
		for _, pid := range running {
			switch {
			case time.Since(began) > orphanGrace:
				_ = unix.Kill(pid, unix.SIGKILL)
			case !asked[pid]:
				_ = unix.Kill(pid, unix.SIGTERM)
				asked[pid] = true
			}
		}
	}
}
