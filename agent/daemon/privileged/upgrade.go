// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/bpf"
)

const (
	// checkTimeout is how long a new program may take to answer the check. It loads BPF programs, and competes with the
	// proxy process for a processor. Kills go on meanwhile.
	checkTimeout = time.Minute
	// maxComplaint is how many bytes of its standard error are reported.
	maxComplaint = 600
)

// errIncompatible means that only a restart can start the new program.
var errIncompatible = errors.New("it can't take over from the running version")

// checkRequest and checkResult are the input and the output of CheckUpgrade. Version must stay in both.
type checkRequest struct {
	Version int
	Fixed   fixed
}

type checkResult struct {
	Version      int
	Error        string
	Incompatible bool // the error is about the running agent, not about the configuration
	Settings     enforcer.Settings
	Limits       ownLimits
	Warnings     []string
}

// RunningCheck returns an error if the state of the running agent rules out an upgrade to a configuration.
type RunningCheck func(controlSocket string, next *config.Config) error

// CheckUpgrade is agent.CheckUpgrade.
func CheckUpgrade(o Options, checkRunning RunningCheck, in io.Reader, out io.Writer) error {
	var req checkRequest
	if err := json.NewDecoder(in).Decode(&req); err != nil && req.Version == 0 {
		return fmt.Errorf("only a running agent can request this check: %w", err)
	}
	res := checkResult{Version: enforcer.HandoverVersion}
	if req.Version == res.Version {
		if err := res.check(o, &req.Fixed, checkRunning); err != nil {
			res.Error = err.Error()
		}
	}
	return json.NewEncoder(out).Encode(res)
}

func (res *checkResult) check(o Options, f *fixed, checkRunning RunningCheck) (err error) {
	o.Join, o.Log = f.Join, slog.New(slog.DiscardHandler)
	loader := &settingsLoader{options: o, initial: f.config()}
	res.Settings, err = loader.load()
	res.Warnings = *loader.warnings.Load()
	if err != nil {
		return err
	}
	if err := trail.CheckOpen(f.AuditDir); err != nil {
		return fmt.Errorf("%w: fix that, or restart the agent", err)
	}
	res.Limits = *loader.limits.Load()

	// This precedes the check of the BPF programs, because an incompatible version makes the package restart the agent.
	next, err := configIn(&res.Settings)
	if err != nil {
		return err
	}
	if err := checkRunning(f.Socket, next); err != nil {
		return err
	}

	if f.Enforcement == config.EnforceUserspace {
		return nil
	}
	err = bpf.CheckResume(bpf.Config{Instance: instance(f.config())})
	res.Incompatible = errors.Is(err, bpf.ErrOtherMaps)
	return err
}

// programPath returns the path by which this program was started. It keeps symbolic links, which may later lead to a
// new version.
func programPath() string {
	self, _ := os.Executable() // an empty path fails at an upgrade
	if named, err := exec.LookPath(os.Args[0]); err == nil {
		a, errA := os.Stat(named)
		b, errB := os.Stat("/proc/self/exe")
		if named, err = filepath.Abs(named); errors.Join(errA, errB, err) == nil && os.SameFile(a, b) {
			return named
		}
	}
	return self
}

// checkProgram is enforcer.Upgrades.Check. All later steps use the open file, whatever becomes of its path.
func (e *process) checkProgram(ctx context.Context) (*os.File, enforcer.Settings, error) {
	e.checked = &checkResult{}
	program, err := os.Open(e.Program)
	if err != nil {
		return nil, enforcer.Settings{}, fmt.Errorf("the new program: %w", err)
	}
	if err := e.runCheck(ctx, program); err != nil {
		_ = program.Close() // read only
		return nil, enforcer.Settings{}, err
	}
	return program, e.checked.Settings, nil
}

func (e *process) runCheck(ctx context.Context, program *os.File) error {
	request, err := json.Marshal(checkRequest{enforcer.HandoverVersion, e.fixed})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	var out bytes.Buffer
	var complaint firstBytes
	cmd := exec.CommandContext(ctx, "/proc/self/fd/3", e.options.CheckArgs...)
	cmd.ExtraFiles, cmd.Stdin, cmd.Stdout, cmd.Stderr = []*os.File{program}, bytes.NewReader(request), &out, &complaint
	cmd.SysProcAttr, cmd.WaitDelay = &syscall.SysProcAttr{Setpgid: true}, time.Second
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	err, res := cmd.Run(), e.checked
	if started, ok := errors.AsType[*os.PathError](err); ok {
		err = started.Err // its path means nothing to people
	}
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return fmt.Errorf("%s is hung: it didn't respond to the check within %v", e.Program, checkTimeout)
	case err != nil && bytes.Contains(complaint, []byte("unknown flag")):
		return fmt.Errorf("%s is too old: %w", e.Program, errIncompatible)
	case err != nil:
		return fmt.Errorf("%s failed to run: %w", e.Program, complaint.explain(err))
	case json.Unmarshal(out.Bytes(), res) != nil && res.Version == 0:
		return fmt.Errorf("%s didn't respond to the check: is it Curfew?", e.Program)
	case res.Version != enforcer.HandoverVersion:
		return fmt.Errorf("%s has handover version %d, not %d: %w", e.Program, res.Version, enforcer.HandoverVersion,
			errIncompatible)
	case res.Incompatible:
		return fmt.Errorf("%s: %s: %w", e.Program, res.Error, errIncompatible)
	case res.Error != "":
		return errors.New(res.Error)
	}
	return nil
}

// firstBytes keeps the beginning of what is written to it.
type firstBytes []byte

func (b *firstBytes) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), maxComplaint-len(*b))]...)
	return len(p), nil
}

// explain adds the text to an error, on one line.
func (b firstBytes) explain(err error) error {
	if text := strings.Join(strings.Fields(string(b)), " "); text != "" {
		return fmt.Errorf("%w: %s", err, text)
	}
	return err
}

// recordUpgrade writes the outcome of an upgrade for curfew upgrade.
func (e *process) recordUpgrade(r enforcer.UpgradeResult) {
	record := rundir.UpgradeRecord{Began: r.Began, Note: r.Note, Warnings: e.checked.Warnings}
	if r.Err != nil {
		record.Error, record.Outcome = r.Err.Error(), rundir.Unchanged
	}
	switch {
	case errors.Is(r.Err, errIncompatible):
		record.Outcome = rundir.Incompatible
	case errors.Is(r.Err, enforcer.ErrStopping):
		record.Outcome = rundir.Stopping
	case errors.Is(r.Err, errHalfDone):
		record.Outcome = rundir.HalfDone
	case r.Err != nil && r.Committed:
		record.Outcome = rundir.Cut
	}
	record.Outcome = cmp.Or(record.Outcome, rundir.Upgraded)
	if err := record.Write(e.Run); err != nil {
		e.options.Log.Error("couldn't write the upgrade result: curfew upgrade won't receive it", "error", err)
	}
}
