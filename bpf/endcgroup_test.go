// SPDX-License-Identifier: Apache-2.0

//go:build linux

package bpf

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// killerMain calls KillCgroup for the directory in its argument, and succeeds if it can't see the processes.
func killerMain() error {
	if err := KillCgroup(os.Args[1]); !errors.Is(err, ErrOtherPIDNamespace) {
		return fmt.Errorf("got %v, want %w", err, ErrOtherPIDNamespace)
	}
	return nil
}

// bystanderMain runs killerMain in a new PID namespace, but in the same process group.
func bystanderMain() error {
	killer := exec.Command("/proc/self/exe", os.Args[1])
	killer.Env = append(os.Environ(), roleVar+"=killer")
	killer.Stderr = os.Stderr
	killer.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
	return killer.Run()
}

func TestKillCgroupSparesItsCallerInAnotherPIDNamespace(t *testing.T) {
	r := newRig(t)

	// The bystander leads a new process group, so a signal to the killer's group can't reach the test.
	bystander := exec.Command("/proc/self/exe", r.cgroup)
	bystander.Env = append(os.Environ(), roleVar+"=bystander")
	bystander.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if out, err := bystander.CombinedOutput(); err != nil {
		t.Errorf("a process in the caller's group: %v: %s", err, out)
	}

	if pids := kit.Must(cgroupPids(r.cgroup))(t); !slices.Contains(pids, r.proxy.cmd.Process.Pid) {
		t.Errorf("the cgroup has the processes %v, although the error says that the proxy survived", pids)
	}
}
