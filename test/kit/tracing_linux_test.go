// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"os"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// loadEmptyProgram asks for a program without instructions or a license. The kernel rejects that whatever its type, so
// nothing is loaded even if the guard is broken. The test with real programs is in test/hosts/kernels.
func loadEmptyProgram(programType, attachType uint32) unix.Errno {
	attr := struct {
		programType uint32
		_           [64]byte
		attachType  uint32
	}{programType: programType, attachType: attachType}

	_, _, errno := unix.Syscall(unix.SYS_BPF, unix.BPF_PROG_LOAD, uintptr(unsafe.Pointer(&attr)), unsafe.Sizeof(attr))
	return errno
}

func TestIsolateRefusesTracingPrograms(t *testing.T) {
	programs := map[string]struct {
		programType, attachType uint32
		refused                 bool
	}{
		"kprobe":         {unix.BPF_PROG_TYPE_KPROBE, 0, true},
		"tracepoint":     {unix.BPF_PROG_TYPE_TRACEPOINT, 0, true},
		"raw_tracepoint": {unix.BPF_PROG_TYPE_RAW_TRACEPOINT, 0, true},
		"raw_tp.w":       {unix.BPF_PROG_TYPE_RAW_TRACEPOINT_WRITABLE, 0, true},
		"perf_event":     {unix.BPF_PROG_TYPE_PERF_EVENT, 0, true},
		"lsm":            {unix.BPF_PROG_TYPE_LSM, unix.BPF_LSM_MAC, true},
		"tp_btf":         {unix.BPF_PROG_TYPE_TRACING, unix.BPF_TRACE_RAW_TP, true},
		"fentry":         {unix.BPF_PROG_TYPE_TRACING, unix.BPF_TRACE_FENTRY, true},
		"iter":           {unix.BPF_PROG_TYPE_TRACING, unix.BPF_TRACE_ITER, false},
		"cgroup_skb":     {unix.BPF_PROG_TYPE_CGROUP_SKB, unix.BPF_CGROUP_INET_EGRESS, false},
	}
	if p, isChild := programs[os.Getenv(childVar)]; isChild {
		Isolate()
		if errno := loadEmptyProgram(p.programType, p.attachType); (errno == unix.EPERM) != p.refused {
			t.Errorf("the load ended with: %v", errno)
		}
		return
	}
	Need(t, Kernel)

	for name, p := range programs {
		out, err := child(t, name).CombinedOutput()

		// The child's test passes either way, but a refusal must fail its suite.
		passed := strings.Contains(string(out), "--- PASS")
		explained := strings.Contains(string(out), "processes: never")
		if !passed || explained != p.refused || (err != nil) != p.refused {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}
