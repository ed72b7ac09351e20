// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Replacement is the result of Run after an upgrade. The proxy processes and the gate go on, but nothing serves them.
// The caller must execute Program at once, which must call Resume with State.
type Replacement struct {
	Program *os.File
	Result  UpgradeResult
	State   State

	signals chan os.Signal // of RunWithSignals; or nil
}

func (*Replacement) Error() string { return errPaused.Error() }

// CollectSignals adds the signals that have arrived since Run to State. Call it just before State is written. Those
// that would end the next program before it handles them are ignored from now on, except for the orders to stop.
func (r *Replacement) CollectSignals() { r.State.CollectSignals(r.signals) }

// CollectSignals is Replacement.CollectSignals for a program that passes a State on without having run. The channel is
// from Signals.
func (s *State) CollectSignals(signals chan os.Signal) {
	setAction(sigIgnore, unix.SIGHUP, unix.SIGUSR2)
	setAction(sigDefault, unix.SIGTERM, unix.SIGINT) // an abrupt end is better than a lost order
	signal.Stop(signals)                             // waits for the signals that are on their way to the channel
	for len(signals) > 0 {
		sig := <-signals
		s.Stop = s.Stop || sig == unix.SIGTERM || sig == unix.SIGINT
		s.Reload = s.Reload || sig == unix.SIGHUP
	}
}

// SIG_DFL and SIG_IGN of sigaction(2).
const sigDefault, sigIgnore = 0, 1

// setAction takes signals away from the Go runtime. signal.Reset and signal.Ignore would drop one that the runtime has
// received, and not yet sent to its channel.
func setAction(action uintptr, signals ...unix.Signal) {
	const maskSize = 8
	sigaction := [4]uintptr{action} // the handler, and no flags, restorer or mask
	for _, sig := range signals {
		// It fails only for an invalid signal.
		_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(sig), uintptr(unsafe.Pointer(&sigaction)), 0, maskSize, 0, 0)
	}
}

// State is what a Supervisor leaves to the next one in the same process. It can be written as JSON.
type State struct {
	Settings Settings
	Current  Process
	Old      []Process
	Lock     int // the descriptor of bpf.Objects.Lock; 0 with Config.Userspace
	Counters Stats
	// Stop and Reload say that a signal has asked for it, too late for the last program.
	Stop, Reload bool

	files []*os.File // keeps the descriptors open
}

// Process is a running proxy process.
type Process struct {
	PID     int
	Pair    int             // a descriptor
	Retired session.Instant // zero for the current one
}

// Descriptors returns the descriptors that must stay open for Resume.
func (s *State) Descriptors() []int {
	list := []int{s.Current.Pair}
	for _, p := range s.Old {
		list = append(list, p.Pair)
	}
	if s.Lock != 0 {
		list = append(list, s.Lock)
	}
	return list
}

// replacement stops serving the old processes. The current one is paused already.
func (s *Supervisor) replacement() *Replacement {
	c := &s.counters
	state := State{Settings: s.settings,
		Counters: Stats{Sweeps: c.sweeps.Load(), Swept: c.swept.Load(), Missed: c.missed.Load()}}
	describe := func(w *watched, retired session.Instant) Process {
		state.files = append(state.files, w.child.pair)
		return Process{PID: w.child.process.Pid, Pair: w.child.fd, Retired: retired}
	}
	state.Current = describe(s.current, 0)
	for _, r := range s.retirees.leaveAll(errPaused) {
		state.Old = append(state.Old, describe(r.watched, r.since))
	}
	if s.objects != nil && s.objects.Lock() != nil {
		state.files, state.Lock = append(state.files, s.objects.Lock()), int(s.objects.Lock().Fd())
	}
	s.tell("WATCHDOG=1")
	return &Replacement{Program: s.upgraded.program, Result: s.upgraded.UpgradeResult, State: state}
}

// Resume returns a Supervisor that goes on where another one has returned a Replacement. Config.Load is only for
// reloads. Resume leaves the descriptors of the state open. After an error, another program can resume.
func Resume(cfg Config, state State) (*Supervisor, error) {
	s, err := New(cfg)
	if err != nil {
		return nil, err
	}
	if err := s.resumeGate(state.Lock); err != nil {
		return nil, err
	}
	children := make([]*child, 1+len(state.Old))
	for i, p := range append([]Process{state.Current}, state.Old...) {
		if children[i], err = adoptChild(p); err != nil {
			return nil, fmt.Errorf("proxy process %d: %w", p.PID, err)
		}
	}
	s.useSettings(state.Settings)
	s.counters.sweeps.Store(state.Counters.Sweeps)
	s.counters.swept.Store(state.Counters.Swept)
	s.counters.missed.Store(state.Counters.Missed)
	s.current = s.observe(children[0])
	s.current.ready, s.everReady, s.resumed = true, true, true
	if s.stopAsked = state.Stop; state.Reload {
		s.Reload()
	}
	close(s.serving)
	for i, p := range state.Old {
		s.retirees.add(s.observe(children[1+i]), p.Retired)
	}
	return s, nil
}

func (s *Supervisor) resumeGate(lock int) error {
	if s.cfg.Userspace {
		return nil
	}
	fd, err := unix.FcntlInt(uintptr(lock), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("pin lock: %w", err)
	}
	if s.objects, err = bpf.Resume(s.cfg.BPF, os.NewFile(uintptr(fd), "pins")); err != nil {
		return err
	}
	if s.cgroup, err = bpf.CgroupOf(s.cfg.BPF.Instance); err != nil {
		return err
	}
	return s.setUpKiller()
}

func adoptChild(p Process) (*child, error) {
	fd, err := unix.FcntlInt(uintptr(p.Pair), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("fcntl", err)
	}
	c, err := newChild(fd)
	if err != nil {
		return nil, err
	}
	if c.process, err = os.FindProcess(p.PID); err != nil {
		return nil, errors.Join(err, c.pair.Close())
	}
	return c, nil
}
