// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// rescued is what "curfew keep --pid" has done for one process.
type rescued struct {
	PID     int    `json:"pid"`
	Program string `json:"program,omitempty"`
	// Kept counts the process and its descendants. It is zero if the process had no mark.
	Kept int `json:"kept"`
}

// rescue takes the marks from running processes and their descendants.
func (a *app) rescue(ctx context.Context, pids []int) error {
	list := make([]rescued, len(pids))
	for i, pid := range pids {
		if !isProcess(pid) {
			return cli.Hint(fmt.Errorf("this host has no process %d, so no processes were kept", pid),
				"run this on the process's host, with a PID from: curfew processes")
		}
		list[i].PID = pid
	}

	instances, err := procmark.Instances()
	if err != nil {
		return err
	}
	for _, instance := range instances {
		if err := a.rescueFrom(ctx, instance, list); err != nil {
			return err
		}
	}

	if a.JSON() {
		return a.PrintJSON(list)
	}
	for _, r := range list {
		if r.Kept == 0 {
			fmt.Fprintf(a.Out, "process %d is untracked, so kills don't affect it\n", r.PID)
		} else {
			fmt.Fprintf(a.Out, "kept %s, PID %d, with %s\n", display.Clean(r.Program), r.PID, listing.Count(r.Kept-1, "descendant"))
		}
	}
	return nil
}

// isProcess is false for the ID of a thread, which /proc also has.
func isProcess(pid int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	return bytes.Contains(status, fmt.Appendf(nil, "\nTgid:\t%d\n", pid))
}

// rescueFrom is rescue for the marks of one agent. It adds its results to the list.
func (a *app) rescueFrom(ctx context.Context, instance string, list []rescued) error {
	marks, err := procmark.Open(instance)
	if err != nil {
		return err
	}
	defer marks.Close()

	for i := range list {
		marked, err := marks.Processes()
		if err != nil {
			return err
		}
		found := slices.IndexFunc(marked, func(p procmark.Process) bool { return p.PID == list[i].PID })
		if found < 0 {
			continue
		}

		p := marked[found]
		if !p.Command {
			return cli.Hint(fmt.Errorf("process %d is part of sshd", p.PID), "use a PID from: curfew processes")
		}
		req := api.KeepRequest{Login: p.Login, PID: p.PID, Program: cmp.Or(p.Program, "(no name)")}
		if err := a.recordKeep(ctx, req); err != nil {
			return fmt.Errorf("process %d wasn't kept because it couldn't be recorded in the audit log: %w", p.PID, err)
		}

		list[i].Program = p.Program
		if list[i].Kept, err = marks.UnmarkTree(p); err != nil {
			return err
		}
	}
	return nil
}
