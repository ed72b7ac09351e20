// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package fakemarks stands for procmark.Marks where no tracing program may be loaded. Its processes exist only in memory.
package fakemarks

import (
	"errors"
	"io"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Habit says how a process behaves.
type Habit int

// The habits.
const (
	Obeys       Habit = iota // it exits at any signal
	IgnoresTERM              // only SIGKILL ends it
	Stuck                    // it outlives SIGKILL until Kernel.Exit
	Hops                     // it forks and exits during each list, and so is never in it; only the trap ends it
)

// Process is a fake process.
type Process struct {
	procmark.Process
	Habit Habit
}

// Kernel implements reaper.Kernel. It is safe for concurrent use.
type Kernel struct {
	mu        sync.Mutex
	logins    map[uint64]*procmark.Login
	claims    map[uint64]procmark.Claim
	processes map[int]*Process
	signals   map[int][]unix.Signal
	traps     int
	listErr   error
}

// New returns a Kernel without logins.
func New() *Kernel {
	return &Kernel{
		logins: map[uint64]*procmark.Login{}, claims: map[uint64]procmark.Claim{},
		processes: map[int]*Process{}, signals: map[int][]unix.Signal{},
	}
}

// Start starts a command of a login, and returns its PID.
func (k *Kernel) Start(login uint64, program string, habit Habit) int {
	return k.Add(Process{procmark.Process{Login: login, Program: program, UID: 1000, Command: true}, habit})
}

// Add adds any process, and returns its PID.
func (k *Kernel) Add(p Process) int {
	k.mu.Lock()
	defer k.mu.Unlock()

	p.PID = 100 + len(k.signals)
	k.signals[p.PID] = nil
	k.processes[p.PID] = &p
	if p.Login != 0 {
		k.logins[p.Login].Forks++
	}
	return p.PID
}

// LogIn notes a Unix user of a login.
func (k *Kernel) LogIn(login uint64, uid uint32) {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.logins[login].Accounts = append(k.logins[login].Accounts, uid)
}

// Exit ends a process.
func (k *Kernel) Exit(pid int) {
	k.mu.Lock()
	defer k.mu.Unlock()

	delete(k.processes, pid)
}

// Runs reports whether a process exists.
func (k *Kernel) Runs(pid int) bool {
	k.mu.Lock()
	defer k.mu.Unlock()

	return k.processes[pid] != nil
}

// Signals returns the signals that a process has got.
func (k *Kernel) Signals(pid int) []unix.Signal {
	k.mu.Lock()
	defer k.mu.Unlock()

	return slices.Clone(k.signals[pid])
}

// Lose counts a fork whose child has got no mark.
func (k *Kernel) Lose(login uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.logins[login].Forks++
	k.logins[login].Lost++
}

// FailLists makes Processes return an error, unless that is nil.
func (k *Kernel) FailLists(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.listErr = err
}

// Trapping reports whether a trap is attached.
func (k *Kernel) Trapping() bool {
	k.mu.Lock()
	defer k.mu.Unlock()

	return k.traps > 0
}

// Put implements reaper.Kernel.
func (k *Kernel) Put(id uint64, service string, owner []byte) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	if k.logins[id] == nil {
		k.logins[id] = &procmark.Login{ID: id}
	}
	k.logins[id].Service = service
	k.logins[id].Owner = owner
	return nil
}

// Login implements reaper.Kernel.
func (k *Kernel) Login(id uint64) (procmark.Login, bool, error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	if l := k.logins[id]; l != nil {
		return *l, true, nil
	}
	return procmark.Login{}, false, nil
}

// Logins implements reaper.Kernel.
func (k *Kernel) Logins() (all []procmark.Login, _ error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	for _, l := range k.logins {
		all = append(all, *l)
	}
	return all, nil
}

// End implements reaper.Kernel.
func (k *Kernel) End(id uint64, now session.Instant) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	if l := k.logins[id]; l != nil && l.Ended == 0 {
		l.Ended = now
	}
	return nil
}

// Delete implements reaper.Kernel.
func (k *Kernel) Delete(id uint64) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	delete(k.logins, id)
	return nil
}

// Claim implements reaper.Kernel.
func (k *Kernel) Claim(c procmark.Claim) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	if _, exists := k.claims[c.Socket.Cookie]; exists {
		return errors.New("the socket is claimed already")
	}
	k.claims[c.Socket.Cookie] = c
	return nil
}

// Claims implements reaper.Kernel.
func (k *Kernel) Claims() ([]procmark.Claim, error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	return slices.Collect(maps.Values(k.claims)), nil
}

// Release implements reaper.Kernel.
func (k *Kernel) Release(cookie uint64) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	delete(k.claims, cookie)
	return nil
}

// Processes implements reaper.Kernel.
func (k *Kernel) Processes() ([]procmark.Process, error) {
	all, err := k.Survey()
	for i := range all {
		all[i].Shared = ""
	}
	return slices.DeleteFunc(all, func(p procmark.Process) bool { return p.Login == 0 }), err
}

// Spare implements reaper.Kernel.
func (k *Kernel) Spare(commands []procmark.Process, spared bool) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	for _, command := range commands {
		if p := k.processes[command.PID]; p != nil {
			p.Spared = spared
		}
	}
	return nil
}

// Survey implements reaper.Kernel.
func (k *Kernel) Survey() (all []procmark.Process, _ error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	if k.listErr != nil {
		return nil, k.listErr
	}
	for pid, p := range k.processes {
		login := k.logins[p.Login]
		switch {
		case p.Habit != Hops || login == nil:
			all = append(all, p.Process)
		case k.traps > 0 && login.Ended != 0:
			delete(k.processes, pid)
		default:
			login.Forks++
		}
	}
	return all, nil
}

// Signal implements reaper.Kernel.
func (k *Kernel) Signal(target procmark.Process, signal unix.Signal) (bool, error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	p := k.processes[target.PID]
	if p == nil {
		return true, nil
	}

	k.signals[p.PID] = append(k.signals[p.PID], signal)
	if p.Habit == Obeys || (p.Habit == IgnoresTERM && signal == unix.SIGKILL) {
		delete(k.processes, p.PID)
	}
	return true, nil
}

// Trap implements reaper.Kernel.
func (k *Kernel) Trap() (io.Closer, error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.traps++
	return trap{k}, nil
}

type trap struct{ kernel *Kernel }

func (t trap) Close() error {
	t.kernel.mu.Lock()
	defer t.kernel.mu.Unlock()

	t.kernel.traps--
	return nil
}
