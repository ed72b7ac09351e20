// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/agent/kill/hostlogins"
	"github.com/curfew-proxy/curfew/agent/kill/logins"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
)

// outliveLogin lets "curfew kill --local" finish if it ends the SSH login in which it runs.
func outliveLogin() {
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE)
	_, _ = procmark.Unmark() // without root, the kill fails with a better error
}

// frozenPatience is how long a local kill waits for processes while it holds up the proxy process, and so all other users.
const frozenPatience = 500 * time.Millisecond

// localProcesses ends what the users of a local kill have started through SSH. The zero value finds none.
type localProcesses struct {
	marks *procmark.Marks
	kill  *logins.LocalKill
	err   error
}

// selectProcesses gets the sessions that the request has matched in the gate. The caller must call finish.
func selectProcesses(instance string, info rundir.Info, req api.KillRequest, sessions []session.ID) localProcesses {
	marks, err := procmark.Open(instance)
	if errors.Is(err, os.ErrNotExist) && info.PID != 0 {
		marks, err = procmark.Open(instance, info.PID)
	}

	switch {
	case errors.Is(err, os.ErrNotExist): // no service has the setting
		return localProcesses{}
	case err != nil:
		return localProcesses{err: err}
	}
	return localProcesses{marks: marks, kill: logins.NewLocalKill(marks, hostclock.Clock{}, req, sessions)}
}

// end waits for the processes for a time, and puts their state into the result.
func (p localProcesses) end(patience time.Duration, result *api.KillResult) {
	if p.err != nil {
		result.Processes.Error = p.err.Error()
	}
	if p.kill != nil {
		report := p.kill.Run(patience)
		result.Processes = report.ProcessCounts
		result.ProcessList = report.List
		result.Survivors = report.Survivors
	}
}

// finish is end with all the time that the request allows. Then it closes p.
func (p localProcesses) finish(req api.KillRequest, result *api.KillResult) {
	p.end(cmp.Or(req.Timeout.Duration(), reaper.Patience), result)
	if p.kill != nil {
		_ = errors.Join(p.kill.Close(), p.marks.Close()) // the pins stay
	}
}

// endProcessesAlone is for an agent that has no gate, because it is stopped. The marks of its processes are still there.
// The function returns the error of the gate, with what it has done. A connector's host never has a gate.
func (b BreakGlass) endProcessesAlone(info rundir.Info, req api.KillRequest, noGate error) (result api.KillResult, _ error) {
	instance, err := b.instance(info)
	if err != nil {
		withMarks, _ := procmark.Instances()
		withGate, _ := bpf.Instances()
		if b.RunNamed || len(withMarks) != 1 || len(withGate) > 0 {
			return result, noGate
		}
		instance = withMarks[0]
	}
	if instance == hostlogins.Instance && !req.All {
		return result, &api.Error{Code: api.CodeBadRequest, Message: "a connector's host doesn't know who started a process",
			Hint: "run the kill on a node, or kill all users' processes on this host: curfew kill --local --all"}
	}

	selectProcesses(instance, info, req, nil).finish(req, &result)
	if instance == hostlogins.Instance {
		result.DryRun = req.DryRun
		result.Verified = true
		result.Noted = true // there's no agent to tell
		return result, nil
	}
	if result.Processes.Total()+result.Processes.Spared == 0 {
		return api.KillResult{}, noGate
	}

	done := fmt.Sprintf("processes killed: %d, left: %d", result.Processes.Ended, result.Processes.Left+result.Processes.Lost)
	if req.DryRun {
		done = fmt.Sprintf("matching processes: %d", result.Processes.Ended)
	}
	if result.Processes.Spared > 0 {
		done += fmt.Sprintf(", shared and spared: %d", result.Processes.Spared)
	}
	return api.KillResult{}, &api.Error{Code: api.CodeUnavailable, Cause: noGate, Hint: stoppedHint,
		Message: "agent " + instance + " is stopped, so no sessions were terminated; " + done}
}
