// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// target is a running subject. Its CPU time and memory are those of all its processes and their descendants.
type target struct {
	addr      string        // where clients connect
	plain     bool          // they do so without TLS
	cookie    string        // of a browser that has signed in
	defers    time.Duration // how long it may put off the work for a connection
	ending    ending
	processes []*process
	cleanups  []func() // run in reverse order
}

// launch starts a process of the target.
func (t *target) launch(ctx context.Context, dir string, cmd *exec.Cmd) (*process, error) {
	p, err := launch(ctx, dir, cmd, syscall.SIGTERM)
	if err != nil {
		return nil, err
	}
	t.processes, t.cleanups = append(t.processes, p), append(t.cleanups, p.stop)
	return p, nil
}

// listen starts a process of the target, and waits until it accepts connections at addr.
func (t *target) listen(ctx context.Context, dir, addr string, cmd *exec.Cmd) error {
	p, err := t.launch(ctx, dir, cmd)
	if err != nil {
		return err
	}
	t.addr = addr
	return p.waitDial(ctx, addr)
}

// stop ends all that was started for the target, also after a failed start.
func (t *target) stop() {
	for _, cleanup := range slices.Backward(t.cleanups) {
		cleanup()
	}
}

// logs returns the last output of all processes, to be appended to an error.
func (t *target) logs() (text string) {
	for _, p := range t.processes {
		text += p.logTail()
	}
	return text
}

func (t *target) pids() (pids []int) {
	for _, p := range t.processes {
		pids = append(pids, family(p.cmd.Process.Pid)...)
	}
	return pids
}

// family returns a process and its descendants.
func family(pid int) []int {
	pids := []int{pid}
	tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, file := range tasks {
		children, _ := os.ReadFile(file) // a task that has ended has none
		for field := range strings.FieldsSeq(string(children)) {
			if child, err := strconv.Atoi(field); err == nil {
				pids = append(pids, family(child)...)
			}
		}
	}
	return pids
}

// cpu returns the CPU time that the target has used.
func (t *target) cpu() (time.Duration, error) {
	const cpuclockSched = 2 // clock of a whole process; see clock_getcpuclockid(3)
	var sum time.Duration
	for _, pid := range t.pids() {
		var ts unix.Timespec
		if err := unix.ClockGettime(int32(^pid<<3|cpuclockSched), &ts); err != nil {
			return 0, fmt.Errorf("processor time of %d: %w", pid, err)
		}
		sum += time.Duration(ts.Nano())
	}
	return sum, nil
}

// A target is quiet when it uses at most quietUse of CPU time in quietWindow.
const (
	quietWindow = 50 * time.Millisecond
	quietUse    = 2 * time.Millisecond
	quietLimit  = 5 * time.Second
)

// quietCPU waits until the target is quiet, and returns its CPU time. It gives up waiting after quietLimit, and says so.
func (t *target) quietCPU(ctx context.Context) (time.Duration, error) {
	last, err := t.cpu()
	if err != nil {
		return 0, err
	}
	for range quietLimit / quietWindow {
		if err := pause(ctx, quietWindow); err != nil {
			return 0, err
		}
		now, err := t.cpu()
		if err != nil || now-last <= quietUse {
			return now, err
		}
		last = now
	}
	fmt.Fprintf(os.Stderr, "bench: %s is still busy after %v\n", t.processes[0].cmd.Path, quietLimit)
	return last, nil
}

// resident returns the anonymous memory of the target in KiB.
func (t *target) resident() (int, error) {
	sum := 0
	for _, pid := range t.pids() {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			return 0, err
		}
		_, rest, _ := strings.Cut(string(status), "RssAnon:")
		n, err := strconv.Atoi(strings.Fields(rest + " ?")[0])
		if err != nil {
			return 0, fmt.Errorf("RssAnon of %d: %w", pid, err)
		}
		sum += n
	}
	return sum, nil
}
