// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// children returns the children of a process, the oldest first.
func children(parent int) (pids []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", parent)) // fails only for a bad pattern
	for _, list := range lists {
		text, _ := os.ReadFile(list) // the thread may be gone
		for field := range strings.FieldsSeq(string(text)) {
			if pid, err := strconv.Atoi(field); err == nil {
				pids = append(pids, pid)
			}
		}
	}
	slices.SortFunc(pids, func(a, b int) int { return cmp.Compare(startTime(a), startTime(b)) })
	return pids
}

// startTime returns when a process started, in ticks since the boot; 0 if it has ended.
func startTime(pid int) int {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]) // from the third on; see proc_pid_stat(5)
	if string(fields[0]) == "Z" && string(fields[17]) == "1" {      // a zombie without other threads
		return 0
	}
	ticks, _ := strconv.Atoi(string(fields[19]))
	return ticks
}

// proxyPID returns the current proxy process, which is the youngest.
func (n *node) proxyPID(t *testing.T) (pid int) {
	harness.Eventually(t, "a proxy process", func() error {
		all := children(n.EnforcerPID())
		if len(all) == 0 {
			return errors.New(n.String() + " has none")
		}
		pid = all[len(all)-1]
		return nil
	})
	return pid
}

var (
	anonymousMemory = regexp.MustCompile(`RssAnon:\s+(\d+)`)
	goroutineMetric = regexp.MustCompile(`(?m)^go_goroutines (\d+)`)
)

func findNumber(t *testing.T, pattern *regexp.Regexp, text string) int {
	match := pattern.FindStringSubmatch(text)
	if match == nil {
		t.Fatalf("%v is not in:\n%s", pattern, text)
	}
	n := kit.Must(strconv.Atoi(match[1]))(t)
	return n
}

func usageOf(t *testing.T, pid int) usage {
	descriptors := kit.Must(os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid)))(t)
	status := kit.Must(os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)))(t)
	return usage{descriptors: len(descriptors), memoryKiB: findNumber(t, anonymousMemory, string(status))}
}

// usages returns what the two processes of each node hold, by a name for people.
func (w *world) usages() map[string]usage {
	all := map[string]usage{}
	for _, n := range w.nodes {
		proxy := usageOf(w.t, n.proxyPID(w.t))
		proxy.goroutines = findNumber(w.t, goroutineMetric, n.Metrics(w.t))
		all[n.String()+" proxy"], all[n.String()+" enforcer"] = proxy, usageOf(w.t, n.EnforcerPID())
	}
	return all
}
