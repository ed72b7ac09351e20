// SPDX-License-Identifier: Apache-2.0

//go:build linux

package rundir

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// reloadPoll is how often RequestReload looks for the outcome.
const reloadPoll = 20 * time.Millisecond

// ReloadNote says what the proxy process did with a new configuration.
type ReloadNote struct {
	// Changed names the top-level keys that differ from before. "files" stands for the content of files that the configuration names.
	Changed []string `json:"changed"`
	// NeedsRestart names changed keys that take effect only after a restart.
	NeedsRestart []string `json:"needs_restart"`
	// Advice tells the operator whom the changed limits apply to, with a line for each. It may be empty.
	Advice string `json:"advice,omitempty"`
	// Cut says what the reload has ended. The note of the proxy process has no room for
	// its List.
	Cut *api.ReloadCuts `json:"cut,omitempty"`
}

func (n ReloadNote) String() string {
	text, _ := json.Marshal(n) // strings and numbers only
	return string(text)
}

// ReloadRecord is the outcome of a reload, as the privileged process writes it to the run directory. Only root can read it,
// because an error quotes the configuration.
type ReloadRecord struct {
	Began session.Instant `json:"began"` // when the agent began to read the configuration
	Note  string          `json:"note"`  // a ReloadNote, from the proxy process
	Error string          `json:"error"` // why the old configuration stays in use; empty: it does not

	Warnings string `json:"warnings,omitempty"` // see ReloadResult; one a line, because the type must stay comparable
}

func reloadPath(run string) string { return filepath.Join(run, "reload.json") }

// Write makes the record the last one of the run directory.
func (r ReloadRecord) Write(run string) error {
	body, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return atomicfile.Write(reloadPath(run), body)
}

// ReloadResult is the outcome of a reload for people.
type ReloadResult struct {
	Config string `json:"config"` // the file
	ReloadNote
	// Error says why the old configuration stays in use. It is empty if the new one is in use.
	Error string `json:"error,omitempty"`
	// Warnings are doubts about the files that did not keep them from loading, as curfew config check prints them.
	Warnings []string `json:"warnings,omitempty"`
	// DryRun means that the result says what a reload would do. The old configuration is still in use.
	DryRun bool `json:"dry_run,omitempty"`
	// Access says who would gain and lose each service. Only a dry run has it.
	Access *api.AccessChanges `json:"access,omitempty"`
	// RestartHint says how to apply the keys in NeedsRestart. Only a dry run has it.
	RestartHint string `json:"restart_hint,omitempty"`
}

// Running returns the Info of the agent that runs with a run directory. It sends no signal.
func Running(run string) (Info, error) {
	if err := checkRunning(run); err != nil {
		return Info{}, err
	}
	return Read(run)
}

// RequestReload makes the agent of a run directory read its configuration again. It returns when the new configuration is in
// use or refused. An error means that the outcome is unknown. It needs root.
func RequestReload(ctx context.Context, run string) (ReloadResult, error) {
	info, unlock, err := reach(ctx, run, unix.LOCK_SH)
	if err != nil {
		return ReloadResult{}, err
	}
	defer unlock()
	var record ReloadRecord
	if err := request(ctx, run, info.PID, unix.SIGHUP, "reload", &record); err != nil {
		return ReloadResult{}, err
	}
	return record.result(info.Config)
}

// reach returns the Info of the running agent. It takes the lock by which no signal comes during an upgrade: that
// would get lost.
func reach(ctx context.Context, run string, how int) (info Info, unlock func(), err error) {
	if err := checkRunning(run); err != nil {
		return info, nil, err
	}
	lock, err := os.OpenFile(filepath.Join(run, "upgrade.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return info, nil, fmt.Errorf("run directory: %w", err)
	}
	for errors.Is(unix.Flock(int(lock.Fd()), how|unix.LOCK_NB), unix.EWOULDBLOCK) && err == nil {
		if !wait.For(ctx, reloadPoll) {
			err = errors.New("an upgrade or reload is still in progress: try again later")
		}
	}
	if err == nil {
		info, err = Read(run)
	}
	if err != nil {
		return info, nil, errors.Join(err, lock.Close())
	}
	return info, func() { _ = lock.Close() }, nil // nothing was written
}

// request sends a signal to the agent, and reads the file NAME.json into record until that has begun afterwards.
func request(ctx context.Context, run string, pid int, sig unix.Signal, name string, record any) error {
	// To kill(2), these numbers mean whole process groups.
	if pid <= 0 {
		return fmt.Errorf("%s doesn't name the agent's process: restart the agent", infoPath(run))
	}

	asked := hostclock.Clock{}.Boot()
	if err := unix.Kill(pid, sig); err != nil {
		return fmt.Errorf("signal the agent, process %d: %w", pid, err)
	}
	for {
		var head struct{ Began session.Instant }
		body, err := os.ReadFile(filepath.Join(run, name+".json"))
		if err == nil {
			if err = json.Unmarshal(body, &head); err == nil && head.Began >= asked {
				return json.Unmarshal(body, record)
			}
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("result of the %s: %w", name, err)
		}
		if err := checkRunning(run); err != nil {
			return err
		}
		if !wait.For(ctx, reloadPoll) {
			return fmt.Errorf("the agent didn't report the result of the %s: %w; see its log", name, context.Cause(ctx))
		}
	}
}

func checkRunning(run string) error {
	alive, err := running(run)
	if err != nil {
		return fmt.Errorf("run directory: %w", err)
	}
	if !alive {
		return &api.Error{Code: api.CodeUnreachable, Message: fmt.Sprintf("no agent is running with run directory %s", run),
			Hint: "start it with: systemctl start curfew; if it uses a different run directory, specify that with --run"}
	}
	return nil
}

func (r ReloadRecord) result(config string) (ReloadResult, error) {
	result := ReloadResult{Config: config, Error: r.Error}
	if r.Warnings != "" {
		result.Warnings = strings.Split(r.Warnings, "\n")
	}
	if r.Error != "" {
		return result, nil
	}
	if err := json.Unmarshal([]byte(r.Note), &result.ReloadNote); err != nil {
		return result, fmt.Errorf("the new configuration is in use, but the list of changes cannot be read: %w", err)
	}
	return result, nil
}
