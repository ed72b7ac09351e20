// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
)

// runInOwnSession runs cmd as the leader of a new session. Where autogroups are in effect (see sched(7)), each session
// gets an even share of the processors. Then the browsers of one package do not starve the programs of another.
func runInOwnSession(cmd *exec.Cmd) error {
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
		case err := <-exited:
			return err
		}
	}
}
