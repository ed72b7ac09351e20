// SPDX-License-Identifier: Apache-2.0

//go:build linux

package rundir

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// Outcomes of an upgrade.
const (
	Upgraded     = "upgraded"
	Unchanged    = "unchanged"    // it has failed, and the agent runs as before
	Incompatible = "incompatible" // as Unchanged; only a restart can start the new program
	HalfDone     = "half-done"    // only the proxy process is new; no connection was cut
	Stopping     = "stopping"     // the agent was told to stop meanwhile
	Cut          = "cut"          // it has failed late: all connections have ended, and the old program runs
)

// UpgradeNote says what the new proxy process did.
type UpgradeNote struct {
	From string `json:"from,omitempty"` // versions
	To   string `json:"to,omitempty"`
	// NeedsRestart names changed keys that take effect only after a restart.
	NeedsRestart []string `json:"needs_restart,omitempty"`
}

func (n UpgradeNote) String() string {
	text, _ := json.Marshal(n) // strings only
	return string(text)
}

// UpgradeRecord is the outcome of an upgrade, as the privileged process writes it to the run directory. Only root can
// read it.
type UpgradeRecord struct {
	Began    session.Instant `json:"began"`
	Outcome  string          `json:"outcome"`
	Note     string          `json:"note"` // an UpgradeNote; empty if no new proxy process was prepared
	Error    string          `json:"error"`
	Warnings []string        `json:"warnings"`
}

// Write makes the record the last one of the run directory.
func (r UpgradeRecord) Write(run string) error {
	body, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(run, "upgrade.json"), body)
}

// UpgradeResult is the outcome of an upgrade for people.
type UpgradeResult struct {
	Outcome string `json:"outcome"`
	Program string `json:"program,omitempty"` // the file
	UpgradeNote
	Error    string   `json:"error,omitempty"` // empty with Upgraded
	Warnings []string `json:"warnings,omitempty"`
}

// RequestUpgrade makes the agent of a run directory execute its program anew, and waits for the outcome. An error means
// that the outcome is unknown. It needs root.
func RequestUpgrade(ctx context.Context, run string) (UpgradeResult, error) {
	info, unlock, err := reach(ctx, run, unix.LOCK_EX)
	if err != nil {
		return UpgradeResult{}, err
	}
	defer unlock()
	if info.Program == "" {
		return UpgradeResult{Outcome: Incompatible, Error: "the running version can't hand over its connections"}, nil
	}
	var r UpgradeRecord
	if err := request(ctx, run, info.PID, unix.SIGUSR2, "upgrade", &r); err != nil {
		return UpgradeResult{}, err
	}
	result := UpgradeResult{Outcome: r.Outcome, Program: info.Program, Error: r.Error, Warnings: r.Warnings}
	if r.Note != "" {
		if err := json.Unmarshal([]byte(r.Note), &result.UpgradeNote); err != nil {
			return result, fmt.Errorf("the result is %q, but the new proxy process's report can't be read: %w",
				r.Outcome, err)
		}
	}
	return result, nil
}
