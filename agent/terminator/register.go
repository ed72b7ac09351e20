// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"cmp"
	"context"
	"errors"
	"net"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/bpf"
)

var errEndingAll = errors.New("all sessions are being ended")

// Register implements proxy.Gate: it ties both sockets of a connection to its session.
func (t *Terminator) Register(c *session.Connection, client, upstream *net.TCPConn) (release func(session.Reason, error), err error) {
	if err := t.ApplyLocalKills(); err != nil {
		return nil, refusal(err)
	}
	if err := t.Admit(c.Service); err != nil {
		return nil, err
	}
	maxDuration := t.setLimits(c)
	number, _, err := t.Table.Attach(c)
	if err != nil {
		return nil, err
	}
	if t.Stale(c) { // later changes of policy find the connection in the table
		t.Table.Detach(c)
		return nil, session.ErrStale
	}
	err = t.gate.admit(number, c, client, upstream)
	if err == nil && t.endingAll.Load() > 0 { // the sockets may have been tagged after ShutAll
		err = errEndingAll
	}
	if err != nil {
		t.Table.Detach(c)
		if errors.Is(err, bpf.ErrGone) {
			t.endedInKernel(c.Session(), number)
		}
		return nil, refusal(err)
	}
	return t.releaser(c, number, maxDuration), nil
}

// releaser returns the function that releases a connection. Until that is called, the connection ends after limit.
func (t *Terminator) releaser(c *session.Connection, number uint64, limit time.Duration) func(session.Reason, error) {
	stopLimit, stopIdle := t.cutAfter(c, limit), t.cutWhenIdle(c)
	return func(reason session.Reason, err error) {
		stopLimit()
		stopIdle()
		t.release(c, number, reason, err)
	}
}

func (t *Terminator) setLimits(c *session.Connection) (maxDuration time.Duration) {
	maxDuration, c.Activity.Both = t.Limits(c.Service)
	_, c.Activity.Ignored = t.idleRules(c)
	if maxDuration > 0 {
		c.Deadline = t.Clock.Boot().Add(maxDuration)
	}
	return maxDuration
}

// refusal keeps the reason of a session that has ended. Any other error becomes a failed registration.
func refusal(err error) error {
	var ended *session.EndedError
	if errors.As(err, &ended) {
		return ended
	}
	return session.Refuse(session.ReasonRegister, err)
}

// cutAfter ends the connection when it reaches the limit of its service. The gate shuts at that instant in any case, but only the
// timer resets the connection at once.
func (t *Terminator) cutAfter(c *session.Connection, limit time.Duration) (stop func()) {
	if limit == 0 {
		return func() {}
	}
	timer := time.AfterFunc(limit, func() { t.Cut(context.Background(), c, session.Refuse(session.ReasonServiceLimit, nil)) })
	return func() { timer.Stop() }
}

// release accounts for a connection whose sockets are both closed.
func (t *Terminator) release(c *session.Connection, number uint64, reason session.Reason, err error) {
	ended, _ := t.Table.Detach(c)
	reason = cmp.Or(c.Cause(), reason)
	if ended == nil && reason == session.ReasonDestroyed {
		ended = t.findLocalKill(c.Session(), number)
	} else if ended == nil {
		t.Moved(c.Session(), number) // the last activity of the connection can have put off the idle timeout
	}
	t.Closed(c, reason, err, ended)
}

// findLocalKill finds out whether "curfew kill --local" destroyed a connection: the session's entry in the kernel is gone then.
// It ends the session in the table, too, and returns how.
func (t *Terminator) findLocalKill(id session.ID, number uint64) *session.End {
	if err := t.gate.move(id, number); !errors.Is(err, bpf.ErrGone) {
		return nil
	}
	t.endedInKernel(id, number)
	var ended *session.EndedError
	if _, err := t.Table.ByID(id); errors.As(err, &ended) {
		return &ended.End
	}
	return nil
}

// Moved is session.TableConfig.OnMove: it brings the new end of a session into the kernel.
func (t *Terminator) Moved(id session.ID, number uint64) {
	err := t.gate.move(id, number)
	if errors.Is(err, bpf.ErrGone) {
		t.endedInKernel(id, number)
	} else if err != nil {
		t.Log.Error("deadline not changed in the kernel: the session ends at the old one", "session", id, "error", err)
	}
}

// Relabel is session.TableConfig.OnAliases: it lets "curfew kill --local" find a session by its user's new names.
func (t *Terminator) Relabel(id session.ID, number uint64) {
	if err := t.gate.relabel(number, id); err != nil && !errors.Is(err, bpf.ErrGone) {
		t.Log.Error("names not changed in the kernel: kill --local knows the old ones", "session", id, "error", err)
	}
}

// Renamed is Relabel for session.TableConfig.OnIdentity.
//
// Deprecated: it misses the user's other sessions. Use Relabel.
func (t *Terminator) Renamed(s session.Session) {
	if number, _, live := t.Table.NumberOf(s.ID); live {
		t.Relabel(s.ID, number)
	}
}

// TakenOver is for session.TableConfig.OnSupersede: it gives the entry of the old session in the kernel to the new one. The
// sockets keep their tags.
func (t *Terminator) TakenOver(o session.Takeover) {
	err := t.gate.rename(o)
	if errors.Is(err, bpf.ErrGone) {
		t.endedInKernel(o.New.ID, o.Number)
	} else if err != nil {
		t.Log.Error("session not replaced in the kernel: its connections end at the old deadline", "session", o.New.ID, "error", err)
	}
}
