// SPDX-License-Identifier: Apache-2.0

//go:build linux

package reaper

import (
	"slices"

	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	maxRunning = 1000 // limits Status.Running, and the shared processes beyond those
	// MaxPIDs limits Unmarked.PIDs.
	MaxPIDs = 5
)

// Status is the state of a login.
type Status struct {
	procmark.Login
	// Deadline is when the Keeper ends the login by itself, or zero. A restart or an upgrade forgets it.
	Deadline session.Instant
	// Outcome is nil unless the end has begun.
	Outcome *Outcome
	// Empty means that the login has no connection and no process. Its record stays for the note about unmarked processes.
	Empty bool

	// The other fields are set if the caller has asked for the running processes.

	// Running has the first of RunningCount commands. Their field Spared also says what the login's end would spare.
	Running      []procmark.Process
	RunningCount int
	// SparedCount of them are spared, and SharedCount are shared without being spared.
	SparedCount, SharedCount int
	// Unmarked has an element for each of the login's accounts.
	Unmarked []Unmarked
}

// Unmarked counts the processes of a Unix user that belong to no login.
type Unmarked struct {
	UID   uint32
	Count int
	PIDs  []int // the highest, which are usually the newest
}

// List returns all logins with their outcomes, and perhaps with the running processes.
func (r *Reaper) List(withRunning bool) ([]Status, error) {
	logins, all, err := r.records()
	if err != nil || !withRunning || len(all) == 0 {
		return all, err
	}

	processes, err := r.kernel.Survey()
	marked, unmarked := sortByOwner(processes, logins)
	for i := range all {
		s := &all[i]
		r.addRunning(s, marked[s.ID])

		for _, uid := range s.Accounts {
			pids := unmarked[uid]
			s.Unmarked = append(s.Unmarked, Unmarked{UID: uid, Count: len(pids), PIDs: pids[max(len(pids)-MaxPIDs, 0):]})
		}
	}
	return all, err
}

// records reads the logins and their outcomes between two passes. Otherwise, a finished outcome could be paired with an
// older record, which lacks the marks that were lost in the meantime.
func (r *Reaper) records() ([]procmark.Login, []Status, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	logins, err := r.kernel.Logins()
	if err != nil {
		return nil, nil, err
	}

	all := make([]Status, len(logins))
	for i, l := range logins {
		all[i].Login = l
		if e := r.endings[l.ID]; e != nil {
			all[i].Outcome = new(e.outcome())
		}
	}
	return logins, all, nil
}

func (r *Reaper) addRunning(s *Status, processes []procmark.Process) {
	sparesShared := r.spares(&s.Login)
	for _, p := range processes {
		if !p.Command || p.Exiting {
			continue
		}

		p.Spared = r.outlives(p, sparesShared)
		s.RunningCount++
		if p.Spared {
			s.SparedCount++
		} else if p.Shared != "" {
			s.SharedCount++
		}

		if len(s.Running) < maxRunning || (p.Shared != "" && s.SparedCount+s.SharedCount <= maxRunning) {
			s.Running = append(s.Running, p)
		}
	}
}

// sortByOwner returns the processes of each login, and the PIDs of all other work by its Unix user.
func sortByOwner(all []procmark.Process, logins []procmark.Login) (map[uint64][]procmark.Process, map[uint32][]int) {
	marked := make(map[uint64][]procmark.Process, len(logins))
	for _, l := range logins {
		marked[l.ID] = nil
	}

	unmarked := map[uint32][]int{}
	for _, p := range all {
		if _, hasLogin := marked[p.Login]; hasLogin {
			marked[p.Login] = append(marked[p.Login], p)
		} else if !p.Exiting && !comesWithEachLogin(p.Program) {
			unmarked[p.Account] = append(unmarked[p.Account], p.PID)
		}
	}
	return marked, unmarked
}

// comesWithEachLogin names what the host starts for any user. Counting those would put a note under every kill.
func comesWithEachLogin(program string) bool {
	manager := []string{"systemd", "(sd-pam)", "dbus-daemon", "dbus-broker", "dbus-broker-lau"}
	return procmark.IsSSHD(program) || slices.Contains(manager, program)
}
