// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// MaxProcesses limits the old processes of an agent.
const MaxProcesses = 64

// commitPatience is how long requests wait for a commit that does not come.
const commitPatience = 2 * time.Second

// notesPatience is how long an upgrade waits for the notes of "curfew kill --local".
const notesPatience = 3 * time.Second

var errManyNotes = errors.New("the agent is still applying a large number of kills from curfew kill --local: try again later")

// Offer is what an old process shows to a new one.
type Offer struct {
	Refusal   error // why there can be no handover; then the other fields are not used
	State     any   // for Meet
	Listeners map[string]*net.TCPListener
	Commit    <-chan struct{} // closed when the privileged process has decided for the handover
}

// Commitment is a handover that cannot be undone. After an error of its methods the process must exit.
type Commitment struct {
	owner *Switch
	link  *link
	taken <-chan error // gets the result of waiting for kindTake
}

// Offer lets the process at the other end of a socket prepare. It closes the file. After an error nothing has changed.
// Otherwise HTTP requests wait, and the caller must stop all parts that change sessions or files.
func (s *Switch) Offer(ctx context.Context, f *os.File, o Offer) (*Commitment, error) {
	l, err := linkOf(f)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { l.close(ctx.Err()) })()
	if n := len(s.oldProcesses()); n >= MaxProcesses && o.Refusal == nil {
		o.Refusal = fmt.Errorf("%d old processes are still running: wait for their connections to close, or restart", n)
	}
	if o.Refusal == nil {
		o.Refusal = s.awaitNotes()
	}
	taken := make(chan error, 1)
	if err = s.show(l, &o); err == nil {
		go func() { taken <- l.expect(kindTake, nil) }()
		err = s.awaitCommit(l, o.Commit, taken)
	}
	if err != nil {
		l.close(err)
		s.cfg.Table.Unfollow()
		return nil, err
	}
	s.leaving.Store(true)
	s.cfg.Terminator.LeaveNotes()
	for i := range s.doors {
		s.doors[i].cutOff()
	}
	return &Commitment{s, l, taken}, nil
}

// awaitNotes returns an error if many notes of "curfew kill --local" wait. Each needs the disk, and time runs out for
// that after the commit.
func (s *Switch) awaitNotes() error {
	applied := make(chan struct{})
	go func() {
		_ = s.cfg.Terminator.ApplyLocalKills() // after an error the notes stay for the new process
		close(applied)
	}()
	select {
	case <-applied:
		return nil
	case <-time.After(notesPatience):
		return errManyNotes
	}
}

// show sends all that the new process needs to prepare, and waits until it has.
func (s *Switch) show(l *link, o *Offer) error {
	if o.Refusal != nil {
		return errors.Join(o.Refusal, l.tell(kindGreeting, greeting{Refusal: o.Refusal.Error()}), l.flush())
	}
	err := errors.Join(l.tell(kindGreeting, greeting{Listeners: len(o.Listeners)}), l.tell(kindState, o.State))
	for addr, listener := range o.Listeners {
		err = errors.Join(err, l.tell(kindListener, addr, listener))
	}
	if err != nil {
		return err
	}
	err = s.cfg.Table.Follow(func(part session.Contents) error {
		if err := l.flush(); err != nil { // one part waits while the next is encoded
			return err
		}
		return l.tell(kindTable, part)
	})
	if err = errors.Join(err, l.tell(kindCopied, nil)); err != nil {
		return err
	}
	return l.expect(kindPrepared, nil)
}

// awaitCommit returns nil at the commit, with closed doors.
func (s *Switch) awaitCommit(l *link, commit <-chan struct{}, taken <-chan error) error {
	s.closeDoors(rootPatience)
	_ = l.tell(kindQuiet, nil) // taken gets the error
	for patience := time.After(commitPatience); ; {
		select {
		case <-commit:
			if patience == nil {
				s.closeDoors(shortPatience)
			}
			return nil
		case <-patience: // kills must not wait for a process that hangs
			patience = nil
			s.openDoors()
		case err := <-taken:
			s.openDoors()
			return fmt.Errorf("the new process gave up: %w", err)
		}
	}
}

// Release tells the new process that it may use the state directory, and waits until it does. State is for AwaitCommit.
// The caller must stop the table afterwards.
func (c *Commitment) Release(state any) error {
	if err := c.link.tell(kindState, state); err != nil {
		return err
	}
	return <-c.taken
}

// Complete hands over the rest. State returns the value for TakeOver; no connection is registered from then on. The
// caller must call Switch.Relay next.
func (c *Commitment) Complete(state func() any) error {
	s := c.owner
	older := s.detachRelays()
	s.moving.Lock()
	defer s.moving.Unlock()
	last := final{Entries: s.cfg.Terminator.Retire(), Processes: 1 + len(older)}
	var conns []*session.Connection
	last.Changes, conns = s.cfg.Table.Unfollow()
	next := newSuccessor(s, c.link)
	self := next.describe(conns, s.cfg.Authorizer.OpenRequests())
	err := errors.Join(c.link.tell(kindState, state()), c.link.tell(kindFinal, last))
	for _, r := range older {
		err = errors.Join(err, c.link.tell(kindProcess, r.describe(), r.link.conn), r.link.conn.Close())
	}
	err = errors.Join(err, c.link.tell(kindProcess, self))
	s.next.Store(next)
	close(s.moved)
	return err
}
