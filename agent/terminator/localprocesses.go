// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/hostclock"
	"github.com/curfew-proxy/curfew/agent/rundir"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/logins"
	"github.com/curfew-proxy/curfew/internal/procmark"
)

// outliveLogin lets "curfew kill --local" finish if it ends the SSH login in which it runs.
func outliveLogin() {
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE)
	_, _ = procmark.Unmark() // without root, the kill fails with a better error
}

// endProcesses ends what the users of a local kill have started through SSH, and adds that to its result.
func endProcesses(instance string, info rundir.Info, req api.KillRequest, result *api.KillResult) {
	marks, err := procmark.Open(instance)
	if errors.Is(err, os.ErrNotExist) && info.PID != 0 {
		marks, err = procmark.Open(instance, info.PID)
	}
	if errors.Is(err, os.ErrNotExist) {
		return // no service has the setting
	}
	if err != nil {
		result.Processes.Error = err.Error()
		return
	}
	defer marks.Close()

	report := logins.KillLocal(marks, hostclock.Clock{}, req, result.Sessions)
	result.Processes = report.ProcessCounts
	result.ProcessList = report.List
}

// endProcessesAlone is for an agent that has no gate, because it is stopped. The marks of its processes are still there.
// The function returns the error of the gate, with what it has done.
func (b BreakGlass) endProcessesAlone(info rundir.Info, req api.KillRequest, noGate error) error {
	instance, err := b.instance(info)
	if err != nil {
		withMarks, _ := procmark.Instances()
		withGate, _ := bpf.Instances()
		if b.RunNamed || len(withMarks) != 1 || len(withGate) > 0 {
			return noGate
		}
		instance = withMarks[0]
	}

	var result api.KillResult
	endProcesses(instance, info, req, &result)
	if result.Processes.Total() == 0 {
		return noGate
	}

	done := fmt.Sprintf("processes ended: %d, left: %d", result.Processes.Ended, result.Processes.Left+result.Processes.Lost)
	if req.DryRun {
		done = fmt.Sprintf("processes that match: %d", result.Processes.Ended)
	}
	return &api.Error{Code: api.CodeUnavailable, Cause: noGate, Hint: stoppedHint,
		Message: "the agent " + instance + " is stopped, so no session was ended; " + done}
}
