// SPDX-License-Identifier: Apache-2.0

//go:build linux

package reaper

import (
	"cmp"
	"math"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
)

// ending is the end of one login. Reaper.mu guards it.
type ending struct {
	killAt  session.Instant // when SIGKILL is due
	killing bool            // the kernel knows of the end
	warned  bool            // SIGTERM was sent
	done    session.Instant
	changed session.Instant // when a process last came or went, or the signal changed

	// Of the last pass.
	present map[processKey]target
	outrun  bool // processes have forked although SIGKILL was due
	err     error

	signalled int                // commands
	first     []procmark.Process // of those

	shared          map[processKey]procmark.Process // as a survey has found them before the signals
	signalledShared int
}

// processKey tells a process from a later one with the same PID.
type processKey struct {
	pid     int
	started session.Instant
}

func keyOf(p procmark.Process) processKey { return processKey{p.PID, p.Started} }

// target is a process with the last signal that it got, or zero.
type target struct {
	procmark.Process
	signal  unix.Signal
	counted bool // in ending.signalled
}

// signal sends each process the signal that is due, and notes which are present.
func (e *ending) signal(kernel Kernel, processes []procmark.Process, now session.Instant) {
	slices.SortFunc(processes, func(a, b procmark.Process) int { return cmp.Compare(turnOf(a), turnOf(b)) })

	present := make(map[processKey]target, len(processes))
	for _, p := range processes {
		// Root's part of sshd closes the PAM session, and ends by itself. The kernel kills any command that it still starts.
		if !p.Command && p.UID == 0 {
			continue
		}

		t, known := e.present[keyOf(p)]
		t.Process = p
		t.Shared = e.shared[keyOf(p)].Shared
		t.Scope = e.shared[keyOf(p)].Scope
		if !known {
			e.changed = now
		}

		if due := e.signalFor(p, now); due != 0 && due != t.signal {
			done, err := kernel.Signal(p, due)
			e.err = cmp.Or(e.err, err)
			if done { // also if the end of another process has been faster, as that of a tmux server
				t.signal = due
				e.count(&t)
			}
		}
		present[keyOf(p)] = t
	}

	if len(present) != len(e.present) {
		e.changed = now
	}
	e.present = present
	e.warned = true
}

// turnOf orders the signals. Parents go first, so that no script sees a step end and runs the next one.
//
// The processes of sudo go last, and in reverse. If sudo dies before its monitor, the monitor kills the command, even one
// that must stay. That can be this very process, in "sudo curfew kill --local".
func turnOf(p procmark.Process) session.Instant {
	if p.Program == "sudo" {
		return math.MaxInt64 - p.Started
	}
	return p.Started
}

// signalFor returns the signal that a process should have got by now, or zero.
func (e *ending) signalFor(p procmark.Process, now session.Instant) unix.Signal {
	switch {
	case !p.Command && now < e.killAt.Add(sshdGrace):
		return 0
	case now >= e.killAt:
		return unix.SIGKILL
	case !e.warned: // so the programs that a handler of SIGTERM starts can finish
		return unix.SIGTERM
	}
	return 0
}

func (e *ending) count(t *target) {
	if t.counted || !t.Command {
		return
	}

	t.counted = true
	e.signalled++
	if t.Shared != "" {
		e.signalledShared++
	}

	// The shared ones have their own room, because they say what to start again.
	if len(e.first) < MaxListed || (t.Shared != "" && e.signalledShared <= MaxListed) {
		e.first = append(e.first, t.Process)
	}
}

// conclude decides after a pass whether the login is done.
func (e *ending) conclude(hasForked bool, now session.Instant) {
	e.outrun = e.killing && (hasForked || (e.outrun && !e.isStuck(now)))

	// A process that is exiting runs no more code. The kernel may take long to release what it had.
	isEmpty := len(e.present) == 0 || (e.isStuck(now) && len(e.left()) == 0)
	switch {
	case hasForked || !isEmpty || e.err != nil:
	case e.killing:
		e.done = now
	default: // all have obeyed SIGTERM
		e.killAt = now
	}
}

func (e *ending) isStuck(now session.Instant) bool {
	return now >= e.killAt && now.Sub(e.changed) >= stuckAfter
}

// pause returns the time until the next pass. It grows while nothing changes.
func (e *ending) pause(now session.Instant) time.Duration {
	pause := min(now.Sub(e.changed)/4, longestPause)
	if !e.killing && e.err == nil {
		pause = min(max(pause, 50*time.Millisecond), e.killAt.Sub(now))
	}

	// Each pass takes processor time from the processes that are exiting.
	return max(pause, shortestPause, min(time.Duration(len(e.present))*20*time.Microsecond, longestPause))
}

// left returns the processes of the last pass that can still run code, by their PIDs.
func (e *ending) left() (list []target) {
	for _, t := range e.present {
		if !t.Exiting {
			list = append(list, t)
		}
	}
	slices.SortFunc(list, func(a, b target) int { return cmp.Compare(a.PID, b.PID) })
	return list
}

func (e *ending) outcome() Outcome {
	o := Outcome{Done: e.done, Ended: e.signalled, Shared: e.signalledShared}
	for _, t := range e.left() {
		o.Left++
		if t.counted {
			o.Ended--
		}
		if len(o.LeftList) < MaxListed {
			o.LeftList = append(o.LeftList, t.Process)
		}
	}

	for _, p := range e.first {
		if t, isPresent := e.present[keyOf(p)]; !isPresent || t.Exiting {
			o.EndedList = append(o.EndedList, p)
		}
	}

	switch {
	case e.err != nil:
		o.Error = e.err.Error()
	case e.done == 0 && o.Left == 0 && (e.outrun || !e.warned):
		o.Error = "no scan has confirmed yet that none are left"
	}
	return o
}
