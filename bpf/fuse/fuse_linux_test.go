// SPDX-License-Identifier: Apache-2.0

package fuse

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/test/kit"
)

// A test cannot suspend its host, so this one asks the kernel for the clock. test/suites/lastbyte lets a fuse go off.
func TestFuseIgnoresASuspendAndEndsWithClose(t *testing.T) {
	kit.Uncached(t)
	timers := func() string {
		list, err := os.ReadFile("/proc/self/timers")
		if err != nil {
			kit.Unavailable(t, fmt.Errorf("needs a kernel with CONFIG_CHECKPOINT_RESTORE: %w", err))
		}
		return string(list)
	}
	f, err := New()
	if err != nil {
		t.Fatal(err)
	}

	for _, want := range []string{"signal: 9/", "notify: signal/pid", fmt.Sprintln("ClockID:", unix.CLOCK_MONOTONIC)} {
		if list := timers(); !strings.Contains(list, want) {
			t.Errorf("no %q in:\n%s", want, list)
		}
	}

	f.Close()
	if list := timers(); strings.Contains(list, "signal: 9/") {
		t.Errorf("after Close:\n%s", list)
	}
}
