// SPDX-License-Identifier: Apache-2.0

//go:build linux

package reaper

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Kernel is implemented by procmark.Marks, which describes the methods. Tests on a host use a fake.
type Kernel interface {
	Put(id uint64, service string, owner []byte) error
	Login(id uint64) (l procmark.Login, found bool, err error)
	Logins() ([]procmark.Login, error)
	End(id uint64, now session.Instant) error
	Delete(id uint64) error

	Claim(procmark.Claim) error
	Claims() ([]procmark.Claim, error)
	Release(cookie uint64) error

	Processes() ([]procmark.Process, error)
	Survey() ([]procmark.Process, error)
	Spare(commands []procmark.Process, spared bool) error
	Signal(procmark.Process, unix.Signal) (done bool, err error)
	Trap() (io.Closer, error)
}

const (
	// Grace is the time between SIGTERM and SIGKILL.
	Grace = 5 * time.Second
	// Patience is how long an order waits for processes to exit, unless it names a time.
	Patience = 5 * time.Second
	// MaxListed limits the ended processes in an Outcome, and also those that are left. All are counted.
	MaxListed = 100

	// sshdGrace is how long the user's part of sshd may take to notice the end of its connection, and to clean up.
	sshdGrace = time.Second
	// stuckAfter is the time without any change after which nobody waits for the processes that are left.
	stuckAfter = 3 * time.Second

	shortestPause = time.Millisecond // between two passes
	longestPause  = time.Second
)

// Outcome is what has become of the processes of a login so far.
type Outcome struct {
	// Done is when a pass has shown that no process is left. It is zero before.
	Done   session.Instant
	Ended  int // commands that a pass has found, and that are gone
	Left   int
	Shared int // of the signalled commands
	// EndedList and LeftList describe the first of them.
	EndedList, LeftList []procmark.Process
	Error               string // of the last pass
}

// Reaper ends the processes of logins. It works only during calls of Step and Wait. It is safe for concurrent use.
type Reaper struct {
	// Set these before the first call. By default, the Reaper spares nothing more, and leaves spared processes alone.
	SparesShared func(*procmark.Login) bool // reports whether the shared processes of a login outlive it
	EndsSpared   bool

	kernel Kernel
	now    func() session.Instant

	mu      sync.Mutex // held during a pass, which delays only other users of the Reaper
	endings map[uint64]*ending
	trap    io.Closer // nil unless processes fork faster than the passes end them
}

// New returns a Reaper. Now reads CLOCK_BOOTTIME. The caller must call Close.
func New(kernel Kernel, now func() session.Instant) *Reaper {
	return &Reaper{kernel: kernel, now: now, endings: map[uint64]*ending{}}
}

// Begin begins the end of a login: with SIGKILL, or gently with SIGTERM first. A further call can only hasten it.
// Begin ignores unknown logins.
func (r *Reaper) Begin(login uint64, gently bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	record, found, err := r.kernel.Login(login)
	if !found {
		return err
	}

	now := r.now()
	killAt := now
	if gently && record.Ended == 0 {
		killAt = now.Add(Grace)
	}

	e := r.endings[login]
	if e == nil {
		e = &ending{killAt: killAt, shared: map[processKey]procmark.Process{}}
		r.endings[login] = e
	}
	if killAt <= e.killAt {
		e.killAt = killAt
		e.changed = now
	}
	return nil
}

// Outcome returns the state of a login's end. Begun is false before Begin.
func (r *Reaper) Outcome(login uint64) (o Outcome, begun bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	e := r.endings[login]
	if e == nil {
		return o, false
	}
	return e.outcome(), true
}

// Delete deletes the record of a login, along with its outcome.
func (r *Reaper) Delete(login uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	delete(r.endings, login)
	return r.kernel.Delete(login)
}

// Wait makes passes until these logins are done or stuck, or until ctx is done. It makes at least one.
func (r *Reaper) Wait(ctx context.Context, logins []uint64) {
	for {
		pause := r.Step()
		if pause == 0 || r.settled(logins) {
			return
		}

		if !wait.For(ctx, pause) {
			return
		}
	}
}

func (r *Reaper) settled(logins []uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := r.now()
	return !slices.ContainsFunc(logins, func(login uint64) bool {
		e := r.endings[login]
		return e != nil && e.done == 0 && !e.isStuck(now)
	})
}

// Step makes one pass for the logins that are being ended. It returns the time until the next pass, or zero if all are done.
func (r *Reaper) Step() (pause time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()

	began := r.now()
	open := map[uint64]*ending{}
	for login, e := range r.endings {
		if e.done == 0 {
			open[login] = e
		}
	}
	if len(open) > 0 {
		r.passLocked(open, began)
	}

	now := r.now()
	needsTrap := false
	for _, e := range open {
		if e.done != 0 {
			continue
		}
		needsTrap = needsTrap || e.outrun
		if next := e.pause(now); pause == 0 || next < pause {
			pause = next
		}
	}

	if err := r.setTrapLocked(needsTrap); err != nil {
		for _, e := range open {
			e.err = errors.Join(e.err, err)
		}
	}
	return pause
}

// passLocked signals the processes of some logins. A login is done after a pass that finds none, and during which none began.
func (r *Reaper) passLocked(open map[uint64]*ending, now session.Instant) {
	spareErr := r.spareLocked(open) // after an error, all processes end

	forks := map[uint64]uint64{}
	for login, e := range open {
		e.err = nil
		if now >= e.killAt && !e.killing {
			e.err = r.kernel.End(login, now) // the signals do not depend on it
			e.killing = e.err == nil
			e.changed = now
		}

		record, _, err := r.kernel.Login(login)
		forks[login] = record.Forks
		e.err = errors.Join(e.err, err, spareErr)
	}

	all, listErr := r.kernel.Processes()
	byLogin := map[uint64][]procmark.Process{}
	for _, p := range all {
		if open[p.Login] != nil && (!p.Spared || r.EndsSpared) {
			byLogin[p.Login] = append(byLogin[p.Login], p)
		}
	}

	for login, e := range open {
		if listErr != nil {
			e.err = listErr
			continue
		}
		e.signal(r.kernel, byLogin[login], now)

		record, _, err := r.kernel.Login(login)
		e.err = errors.Join(e.err, err)
		e.conclude(record.Forks != forks[login], r.now())
	}
}

func (r *Reaper) setTrapLocked(wanted bool) (err error) {
	switch {
	case wanted && r.trap == nil:
		r.trap, err = r.kernel.Trap()
	case !wanted && r.trap != nil:
		err = r.trap.Close()
		r.trap = nil
	}
	return err
}

// Close takes away what the Reaper has attached in the kernel.
func (r *Reaper) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()

	return r.setTrapLocked(false)
}
