// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// runInOwnSession runs cmd as the leader of a new session. Where autogroups are in effect (see sched(7)), each session
// gets an even share of the processors. Then the browsers of one package do not starve the programs of another.
//
// It also adopts all orphans below cmd, and ends them afterward. So the calling process must have no other children.
func runInOwnSession(cmd *exec.Cmd) error {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("adopt orphans: %w", err)
	}
	defer endOrphans()

	childExited := make(chan os.Signal, 1)
	signal.Notify(childExited, syscall.SIGCHLD)
	defer signal.Stop(childExited)

	signals := make(chan os.Signal, 1) // the new session has no terminal to send it these
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGHUP} {
		if !signal.Ignored(s) { // as under nohup
			signal.Notify(signals, s)
		}
	}
	defer signal.Stop(signals)

	runtime.LockOSThread() // Pdeathsig comes at the end of this thread
	defer runtime.UnlockOSThread()

	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setsid = true
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan error)
	go func() { exited <- cmd.Wait() }()
	for {
		select {
		case s := <-signals:
			_ = syscall.Kill(-cmd.Process.Pid, s.(syscall.Signal)) // fails only if all have exited
		case <-childExited:
			reapOrphans(cmd.Process.Pid) // a test may be waiting for one to vanish
		case err := <-exited:
			return err
		}
	}
}
