// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
)

// An upgrade replaces the proxy process first, and this program last:
//
//	check the program -> start a new proxy process -> it is prepared -> COMMIT: the old one retires
//	                  -> the new one is ready -> the old one has retired -> Run returns a Replacement
//
// A failure before the commit changes nothing. After the commit it is like any crash of the proxy process: all
// connections end, and the old program starts again.

// HandoverVersion names all that two versions of Curfew share in an upgrade: the types of the BPF maps and requests,
// the messages of both pairs, the settings, what the proxy processes send each other, and the formats in the state
// directory. An upgrade needs the same version on both sides. Raise it with each change that an older program would
// not understand.
const HandoverVersion = 1

const (
	prepareTimeout = time.Minute      // for the new proxy process, until it asks for the commit
	commitTimeout  = 15 * time.Second // from then until it is ready; kills wait meanwhile
	retireTimeout  = 15 * time.Second // for the last audit records of the old one
)

// Upgrades has what the enforcer needs for an upgrade. All fields are required.
type Upgrades struct {
	// Check opens the new program and tries it. It returns the settings for the new proxy process.
	Check func(context.Context) (program *os.File, _ Settings, _ error)
	// Records returns a new connection like Config.Records. The enforcer calls done once: with true if it no longer
	// needs the connections before this one, and with false if it does not need this one.
	Records func() (_ *os.File, done func(keep bool), _ error)
	// Failed is called after an upgrade that has failed.
	Failed func(UpgradeResult)
}

// UpgradeResult is the result of an upgrade.
type UpgradeResult struct {
	Began session.Instant
	Note  string // from Client.Prepared
	Err   error  `json:"-"`
	// Committed says that the old proxy process has given up the sessions. With Err, all connections have ended.
	Committed bool
}

// ErrStopping is the error of an upgrade during which the agent was told to stop.
var ErrStopping = errors.New("the agent is stopping")

var (
	errReplaced = errors.New("another proxy process took over")
	errPaused   = errors.New("this program is being replaced")
)

// attempt is an upgrade under way. It belongs to the goroutine of keepProxyRunning from its arrival there until done
// is closed.
type attempt struct {
	UpgradeResult
	launch
	next      *watched // the new proxy process
	old       *retiree
	abandon   context.CancelFunc
	rehearsed chan error    // gets the result of rehearse
	refusal   string        // why the new process gives up
	done      chan struct{} // closed when the new process is ready, or with Err
	paused    chan error    // gets the result of its pause
}

// upgradeNow carries out one upgrade. It returns true if this program is to be replaced.
func (s *Supervisor) upgradeNow(ctx context.Context) bool {
	if s.cfg.Upgrades == nil {
		return false
	}
	u := &attempt{Began: bpf.Now(), done: make(chan struct{}), paused: make(chan error, 1)}
	s.log.Info("upgrade begins")
	if u.program, u.settings, u.Err = s.cfg.Upgrades.Check(ctx); u.Err == nil {
		if s.replaceProxy(ctx, u); u.Err == nil {
			s.upgraded = u
			select {
			case u.next.pausing <- struct{}{}:
				if u.Err = <-u.paused; u.Err == nil {
					return true
				}
			case <-u.next.stopped:
				u.Err = errors.New("the new proxy process exited")
			case <-ctx.Done():
				u.Err = ErrStopping
			}
		}
		_ = u.program.Close() // read only
	}
	if ctx.Err() != nil {
		u.Err = ErrStopping
	}
	s.log.Error("upgrade failed", "error", u.Err, "connections_cut", u.Committed)
	s.cfg.Upgrades.Failed(u.UpgradeResult)
	return false
}

// replaceProxy returns when the new proxy process serves and the old one has retired, or with u.Err.
func (s *Supervisor) replaceProxy(ctx context.Context, u *attempt) {
	var done func(keep bool)
	if u.records, done, u.Err = s.cfg.Upgrades.Records(); u.Err != nil {
		return
	}
	defer func() { done(u.Err == nil) }()
	select {
	case s.attempts <- u:
	case <-time.After(s.cfg.ReloadTimeout):
		u.Err = errors.New("no proxy process is ready")
		return
	case <-ctx.Done():
		u.Err = ErrStopping
		return
	}
	if <-u.done; u.Err == nil {
		select {
		case <-u.old.retired:
		case <-time.After(retireTimeout):
			s.log.Warn("the old proxy process is late: its last audit records may be missing")
		}
	}
}

// newUpgrades returns the channel of upgrades, or nil while the proxy process cannot take part in one.
func (w *watched) newUpgrades() <-chan *attempt {
	if !w.ready || w.drainBy != nil {
		return nil
	}
	return w.attempts
}

// pauses returns the channel that asks for a pause, or nil while the next program could not go on from here.
func (w *watched) pauses() <-chan struct{} {
	if w.drainBy != nil {
		return nil
	}
	return w.pausing
}

// beginUpgrade starts the new proxy process, and links it with this one.
func (w *watched) beginUpgrade(ctx context.Context, u *attempt) {
	c, err := w.startSuccessor(u)
	if err != nil {
		u.finish(err)
		return
	}
	w.outgoing, u.next, u.rehearsed = u, w.observe(c), make(chan error, 1)
	ctx, u.abandon = context.WithCancel(ctx)
	go func() { u.rehearsed <- u.rehearse(ctx) }()
}

func (w *watched) startSuccessor(u *attempt) (*child, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	old := os.NewFile(uintptr(fds[0]), "link")
	u.link = os.NewFile(uintptr(fds[1]), "link")
	defer old.Close() // the processes have their own
	defer u.link.Close()
	if err := sendFile(w.child.fd, &message{typ: typeHandOver}, old); err != nil {
		return nil, fmt.Errorf("the proxy process isn't reading its messages: %w", err)
	}
	return w.startChild(u.launch)
}

// rehearse waits until the new proxy process asks for the commit.
func (u *attempt) rehearse(ctx context.Context) error {
	timeout := time.NewTimer(prepareTimeout)
	defer timeout.Stop()
	for w := u.next; ; {
		select {
		case e := <-w.events:
			if u.note(e); e.typ == typePrepared {
				return nil
			}
		case err := <-w.served: // after its last message
			if err = w.notServed(err); u.refusal != "" {
				err = errors.New(u.refusal)
			}
			return fmt.Errorf("the new proxy process: %w", err)
		case <-timeout.C:
			return fmt.Errorf("the new proxy process wasn't prepared after %v", prepareTimeout)
		case <-ctx.Done():
			return ErrStopping
		}
	}
}

// note keeps what the new process says about the upgrade. A nil attempt keeps nothing.
func (u *attempt) note(e event) {
	switch {
	case u == nil:
	case e.typ == typeAccepted:
		u.Note = e.text
	case e.typ == typeRefused:
		u.refusal = e.text
	}
}

// rehearsal returns the channel for the result of rehearse. It is nil for a nil attempt.
func (u *attempt) rehearsal() <-chan error {
	if u == nil {
		return nil
	}
	return u.rehearsed
}

func (u *attempt) finish(err error) {
	u.Err = err
	close(u.done)
}

// commit tells this process to retire, unless the rehearsal has failed. It reports whether it did.
func (w *watched) commit(err error) bool {
	u := w.outgoing
	u.abandon()
	if err == nil && w.drainBy != nil {
		err = ErrStopping
	}
	if err == nil {
		err = send(w.child.fd, &message{typ: typeRetire})
	}
	if u.Committed = err == nil; !u.Committed {
		w.outgoing = nil
		u.next.end() // the old process sees the end of the link, and goes on as before
		u.finish(err)
	}
	return u.Committed
}

// retire returns the process that follows this one, after the commit.
func (w *watched) retire() *watched {
	u := w.outgoing
	w.outgoing, u.next.incoming, u.next.started = nil, u, time.Now()
	w.failOffers()
	w.silent.Store(false)
	u.old = w.retirees.add(w, bpf.Now())
	return u.next
}

// finishUpgrade notes that the process is ready.
func (w *watched) finishUpgrade() {
	if u := w.incoming; u != nil {
		w.incoming, w.records = nil, u.records
		w.useSettings(u.settings)
		u.finish(nil)
	}
}

// failUpgrade ends the upgrade that a process takes part in, after the end of that process.
func (w *watched) failUpgrade(why error) {
	if u := w.outgoing; u != nil {
		u.abandon()
		<-u.rehearsed
		u.next.end()
		u.Committed = true // the connections have ended all the same
		u.finish(fmt.Errorf("the old proxy process: %w", cmp.Or(why, ErrStopping)))
	}
	if u := w.incoming; u != nil {
		if u.refusal != "" {
			why = errors.New(u.refusal)
		}
		u.finish(fmt.Errorf("the new proxy process: %w", cmp.Or(why, ErrStopping)))
	}
}
