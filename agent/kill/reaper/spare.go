// SPDX-License-Identifier: Apache-2.0

//go:build linux

package reaper

import "github.com/curfew-proxy/curfew/bpf/procmark"

// spareLocked finds the shared processes of logins whose end the kernel does not know yet, and spares them if their
// service says so. From that end on, the kernel kills each other process that executes a program.
//
// A spared process stays spared, also if the setting goes: no reload or restart ends a container.
func (r *Reaper) spareLocked(open map[uint64]*ending) error {
	spares := map[uint64]bool{} // has the logins to look at
	for login, e := range open {
		if e.killing && !r.EndsSpared {
			continue
		}

		record, _, err := r.kernel.Login(login)
		if err != nil {
			return err
		}
		spares[login] = r.spares(&record)
	}
	if len(spares) == 0 {
		return nil
	}

	for range procmark.MaxRounds {
		all, err := r.kernel.Survey()
		if err != nil {
			return err
		}

		var changed []procmark.Process
		for _, p := range all {
			sparesShared, isMeant := spares[p.Login]
			if !isMeant || p.Exiting {
				continue
			}

			if p.Shared != "" {
				open[p.Login].shared[keyOf(p)] = p
			}
			if r.outlives(p, sparesShared) != p.Spared {
				changed = append(changed, p)
			}
		}
		if len(changed) == 0 {
			break
		}

		if err := r.kernel.Spare(changed, !r.EndsSpared); err != nil {
			return err
		}
	}
	return nil
}

// spares is false after the kernel has learnt of the end, so that the agent does not undo "curfew kill --local --all".
func (r *Reaper) spares(l *procmark.Login) bool {
	return l.Ended == 0 && r.SparesShared != nil && r.SparesShared(l)
}

// outlives reports whether a process goes on after this Reaper has ended its login.
func (r *Reaper) outlives(p procmark.Process, sparesShared bool) bool {
	return !r.EndsSpared && (p.Spared || (sparesShared && p.Shared != ""))
}
