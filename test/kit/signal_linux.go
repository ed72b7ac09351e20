// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// Signal sends a signal to a process. After SIGSTOP it waits until the process has stopped: kill(2) wakes only one
// thread, and the others keep running until that one gets a processor.
func Signal(t testing.TB, pid int, sig syscall.Signal) {
	t.Helper()
	if err := syscall.Kill(pid, sig); err != nil {
		t.Fatalf("signal %v to process %d: %v", sig, pid, err)
	}
	if sig == syscall.SIGSTOP {
		Eventually(t, fmt.Sprintf("process %d has stopped", pid), func() bool { return hasStopped(pid) })
	}
}

func hasStopped(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
	for _, path := range threads {
		stat, err := os.ReadFile(path)
		if err != nil {
			continue // the thread has exited
		}
		if state := stat[strings.LastIndexByte(string(stat), ')')+2]; !strings.ContainsRune("TtZX", rune(state)) {
			return false
		}
	}
	return true
}
