// SPDX-License-Identifier: Apache-2.0

package harness

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// EnforcerPID returns the ID of the privileged process.
func (a *Agent) EnforcerPID() int { return a.proc.Process.Pid }

// ProxyPID returns the ID of the current unprivileged process. After an upgrade that is the youngest one.
func (a *Agent) ProxyPID(t testing.TB) int {
	t.Helper()
	var all []int
	Eventually(t, "a proxy process", func() error {
		if all = a.Children(); len(all) == 0 {
			return errors.New("the enforcer has no child")
		}
		return nil
	})
	return all[len(all)-1]
}

// Children returns the children of the privileged process, the oldest first.
func (a *Agent) Children() (pids []int) {
	started := map[int]uint64{}
	// A child belongs to the thread that started it.
	tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", a.EnforcerPID())) // the pattern is good
	for _, task := range tasks {
		list, _ := os.ReadFile(task) // the thread may be gone
		for child := range strings.FieldsSeq(string(list)) {
			stat, err := os.ReadFile("/proc/" + child + "/stat")
			if pid, _ := strconv.Atoi(child); err == nil {
				const startTime = 19 // among the fields after the name
				fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
				started[pid], _ = strconv.ParseUint(fields[startTime], 10, 64)
			}
		}
	}
	return slices.SortedFunc(maps.Keys(started), func(a, b int) int { return cmp.Compare(started[a], started[b]) })
}
