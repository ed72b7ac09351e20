// SPDX-License-Identifier: Apache-2.0

package harness

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// tick is the unit of CPU times in /proc (USER_HZ, which is fixed on Linux).
const tick = 10 * time.Millisecond

// CPUTime returns the CPU time that a process has used.
func CPUTime(t testing.TB, pid int) time.Duration {
	t.Helper()
	text := kit.Must(os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)))(t)
	f := bytes.Fields(text[bytes.LastIndexByte(text, ')')+1:]) // fields from the third on; see proc_pid_stat(5)
	user, err1 := strconv.Atoi(string(f[11]))
	system, err2 := strconv.Atoi(string(f[12]))
	if err1 != nil || err2 != nil {
		t.Fatalf("times of process %d: %s", pid, text)
	}
	return time.Duration(user+system) * tick
}
