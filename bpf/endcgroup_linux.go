// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// EndCgroup kills every process in a cgroup. It also destroys every TCP socket that was created in it, in the network
// namespaces of the caller and of these processes. It relies on nothing that a process in the cgroup can change.
//
// EndCgroup returns the number of destroyed sockets. The error is ErrLeft if sockets survive, and ErrStuck if only
// processes do. The cgroup itself may be gone, because sockets can outlive it.
func EndCgroup(id uint64) (destroyed int, err error) {
	if id == 0 {
		return 0, nil
	}
	dir, err := cgroupDir(id)
	if err != nil {
		return 0, err
	}
	spaces, err := namespacesOf(dir)
	if err != nil {
		return 0, err
	}
	defer spaces.close()
	destroy := func() error {
		return spaces.each(func() error {
			n, err := destroyMadeIn(id)
			destroyed += n
			return err
		})
	}
	if dir == "" {
		return destroyed, destroy()
	}
	// The first pass resets the connections before the kernel closes them, so that the peers see an error. The second
	// pass is for connections that a process opened before it was frozen.
	defer freeze(dir)()
	first := destroy()
	killErr := KillCgroup(dir)
	if err := destroy(); err != nil {
		return destroyed, errors.Join(first, err)
	}
	return destroyed, killErr
}

// destroyMadeIn destroys the TCP sockets that were created in a cgroup, in the network namespace of the calling thread.
func destroyMadeIn(id uint64) (destroyed int, err error) {
	d, err := NewDestroyer()
	if err != nil {
		return 0, err
	}
	defer d.Close()
	for round := 0; ; round++ {
		socks, err := socketsOf(id)
		if err != nil || len(socks) == 0 {
			return destroyed, err
		}
		if round == killRounds {
			return destroyed, fmt.Errorf("%d sockets of cgroup %d: %w", len(socks), id, ErrLeft)
		}
		outcomes := make([]Outcome, len(socks))
		if err := d.Destroy(socks, outcomes); err != nil {
			return destroyed, err
		}
		for _, o := range outcomes {
			if o == Destroyed {
				destroyed++
			}
		}
	}
}

// freezeTimeout limits the wait for processes to stop. A process in an uninterruptible system call stops later.
const freezeTimeout = 100 * time.Millisecond

// freeze stops the processes of a cgroup until thaw is called. If the cgroup was frozen before, it stays frozen. If
// freeze fails, the processes go on.
func freeze(dir string) (thaw func()) {
	state, err := os.ReadFile(filepath.Join(dir, "cgroup.freeze"))
	if err != nil || strings.TrimSpace(string(state)) == "1" || setFrozen(dir, true) != nil {
		return func() {}
	}
	for end := time.Now().Add(freezeTimeout); time.Now().Before(end); time.Sleep(time.Millisecond) {
		events, err := os.ReadFile(filepath.Join(dir, "cgroup.events"))
		if err != nil || strings.Contains(string(events), "frozen 1") {
			break
		}
	}
	return func() { _ = setFrozen(dir, false) } // the cgroup may be gone
}

func setFrozen(dir string, frozen bool) error {
	value := "0"
	if frozen {
		value = "1"
	}
	return os.WriteFile(filepath.Join(dir, "cgroup.freeze"), []byte(value), 0)
}

// ErrStuck means that killed processes still exist, because they wait for a disk. They cannot run their own code any more.
var ErrStuck = errors.New("processes survived SIGKILL")

// ErrOtherPIDNamespace means that a cgroup has processes that the caller can't signal. They keep running.
var ErrOtherPIDNamespace = errors.New("some processes are in another PID namespace and can't be killed from " +
	"this one: run the command in the agent's container or on the host")

// KillCgroup kills every process in a cgroup and waits until they are gone. After 5 seconds it returns ErrStuck. It
// freezes the processes first, so that they cannot start others. If some processes have no PID in the caller's
// namespace, it kills the others and returns ErrOtherPIDNamespace.
//
// It does not use cgroup.kill: since kernel 6.14, that also kills each process that is started into the cgroup later
// (CLONE_INTO_CGROUP).
func KillCgroup(dir string) error {
	defer func() { _ = setFrozen(dir, false) }() // kernels before 5.2 cannot freeze
	_ = setFrozen(dir, true)
	deadline := time.Now().Add(5 * time.Second)
	for {
		pids, err := cgroupPids(dir)
		if err != nil || len(pids) == 0 {
			return err
		}

		// The kernel lists a process outside our PID namespace as 0, which to kill(2) means our own process group.
		visible := slices.DeleteFunc(slices.Clone(pids), func(pid int) bool { return pid == 0 })
		hasHidden := len(visible) < len(pids)
		timedOut := time.Now().After(deadline)

		for _, pid := range visible {
			if err := unix.Kill(pid, unix.SIGKILL); err != nil && !errors.Is(err, unix.ESRCH) {
				return fmt.Errorf("kill process %d: %w", pid, err)
			}
		}

		// ErrStuck would promise that no process can run anymore.
		if hasHidden && (len(visible) == 0 || timedOut) {
			return fmt.Errorf("cgroup %s: %w", dir, ErrOtherPIDNamespace)
		}
		if timedOut {
			return fmt.Errorf("cgroup %s: %w: %v", dir, ErrStuck, pids)
		}
		time.Sleep(time.Millisecond)
	}
}
