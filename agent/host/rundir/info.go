// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package rundir manages an agent's run directory, where the agent stores what root's commands need to find it, reload
// it, and close connections without it. The directory is in memory, so it's empty after a reboot.
package rundir

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// Info tells root's commands how to reach an agent without its control socket.
type Info struct {
	Instance string `json:"instance"` // the name of its pins and cgroup
	Config   string `json:"config"`   // its configuration file
	State    string `json:"state"`    // its state directory
	Socket   string `json:"socket"`   // its control socket
	Audit    string `json:"audit"`    // the directory of its audit trail
	PID      int    `json:"pid"`      // of the privileged process
	// Program is the file that an upgrade executes. It is empty for an agent that cannot be upgraded.
	Program string `json:"program,omitempty"`
}

// format covers the files of the run directory, and all that kill --local finds through it: the pinned BPF objects, and
// the notes in the state directory.
var format = atomicfile.Format{Name: "run", Version: 1, Mode: 0o644}

func infoPath(run string) string { return filepath.Join(run, "agent.json") }

// Claim writes info and locks the run directory for this process. Close the returned file to release the lock. The kernel
// releases it when the process ends.
func Claim(run string, info Info) (*os.File, error) {
	if err := format.Claim(run); err != nil {
		return nil, fmt.Errorf("run directory: %w", err)
	}
	path := infoPath(run)
	body, err := json.Marshal(info)
	if err != nil {
		return nil, fmt.Errorf("write %s: %w", path, err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return nil, fmt.Errorf("run directory: %w", err)
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = errors.New("it's locked by another agent: give each agent its own run directory")
	}
	if err == nil {
		err = f.Truncate(0)
	}
	if err == nil {
		_, err = f.Write(body)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("write %s: %w", path, err), f.Close())
	}
	return f, nil
}

// Remove removes the agent's Info when the agent ends.
func Remove(run string) { _ = os.Remove(infoPath(run)) } // the next agent replaces one that is left

// Read returns the Info of the agent that runs, or ran last, with this run directory.
func Read(run string) (Info, error) {
	var info Info
	if err := format.Check(run); err != nil {
		return info, fmt.Errorf("run directory: %w", err)
	}
	body, err := os.ReadFile(infoPath(run))
	if err == nil {
		err = json.Unmarshal(body, &info)
	}
	if err != nil {
		return info, fmt.Errorf("run directory: %w", err)
	}
	return info, nil
}

// running reports whether an agent has claimed the run directory and is alive.
func running(run string) (bool, error) {
	f, err := os.Open(infoPath(run))
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer f.Close() // releases the lock
	err = unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return true, nil
	}
	return false, err
}
