// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// lateSignalsMain gets signals at the last moment before it would execute the next program.
func lateSignalsMain() error {
	runtime.GOMAXPROCS(1) // as on a busy host, the goroutine that passes signals on has to wait
	runtime.LockOSThread()
	r := &Replacement{signals: Signals()}
	pid, tid := os.Getpid(), unix.Gettid()
	if err := errors.Join(unix.Tgkill(pid, tid, unix.SIGTERM), unix.Tgkill(pid, tid, unix.SIGHUP)); err != nil {
		return err
	}
	r.CollectSignals()
	if !r.State.Stop || !r.State.Reload {
		return fmt.Errorf("stop: %v, reload: %v", r.State.Stop, r.State.Reload)
	}
	return nil
}

func TestSignalsJustBeforeTheNextProgramAreNotLost(t *testing.T) {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), roleVar+"=late signals")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
