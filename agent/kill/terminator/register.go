// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"cmp"
	"errors"
	"net"
	"time"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
)

var errEndingAll = errors.New("all sessions are being terminated")

// Register implements proxy.Gate: it ties both sockets of a connection to its session.
func (t *Terminator) Register(c *session.Connection, client, upstream *net.TCPConn) (release func(session.Reason, error), err error) {
	if err := t.ApplyLocalKills(); err != nil {
		return nil, refusal(err)
	}
	if err := t.Cluster.Admit(c.Service); err != nil {
		return nil, err
	}
	t.setLimits(c)
	c.Grants = t.Policy.GrantsBehind(c)
	number, _, err := t.Table.Attach(c)
	if err != nil {
		return nil, err
	}
	if err := t.checkPolicy(c); err != nil {
		t.Table.Detach(c)
		return nil, err
	}
	err = t.gate.admit(number, c, client, upstream)
	if err == nil {
		err = t.Logins.Claim(c, upstream)
	}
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
	return t.releaser(c, number, 0), nil
}

// releaser returns the function that releases a connection. Until that is called, the connection ends at its deadline.
func (t *Terminator) releaser(c *session.Connection, number uint64, age time.Duration) func(session.Reason, error) {
	t.timers.add(c, t.cutAtDeadline)
	t.idleTimers.add(c, t.cutWhenIdle(c, age))
	return func(reason session.Reason, err error) {
		t.timers.remove(c)
		t.idleTimers.remove(c)
		t.release(c, number, reason, err)
	}
}

// checkPolicy returns an error if the decision about a connection no longer stands. The connection is in the table, so
// later changes of policy find it.
func (t *Terminator) checkPolicy(c *session.Connection) error {
	if t.Policy.Stale(c) {
		return session.ErrStale
	}
	return t.Policy.Watch(c)
}

func (t *Terminator) setLimits(c *session.Connection) {
	maxDuration, both := t.Limits.ConnectionLimits(c.Service)
	c.Activity.Both = both
	_, c.Activity.Ignored = t.Limits.IdleRules(c.Service)
	if maxDuration > 0 {
		c.Deadline = t.Clock.Boot().Add(maxDuration)
	}
}

// refusal keeps the reason of a session that has ended, and of a limit. Any other error becomes a failed registration.
func refusal(err error) error {
	if ended, ok := errors.AsType[*session.EndedError](err); ok {
		return ended
	}
	if session.ReasonOf(err) == session.ReasonTooMany {
		return err
	}
	return session.Refuse(session.ReasonRegister, err)
}

// release accounts for a connection whose sockets are both closed.
func (t *Terminator) release(c *session.Connection, number uint64, reason session.Reason, err error) {
	ended, _ := t.Table.Detach(c)
	if end := c.End(); ended == nil && reason == session.ReasonDestroyed && end.Reached(t.Clock.Boot()) {
		reason = session.ReasonOf(end.Why) // also if the sweep was faster than Cut
		err = end.Why
		if c.Cause() == "" {
			t.reportCut(c, end.Why)
		}
	}
	reason = cmp.Or(c.Cause(), reason)
	if ended == nil && reason == session.ReasonDestroyed {
		ended = t.findLocalKill(c.Session(), number)
	} else if ended == nil {
		t.Moved(c.Session(), number) // the last activity of the connection can have put off the idle timeout
	}
	t.Observer.ConnectionClosed(c, reason, err, ended)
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

// Moved is session.Observer.Moved: it brings the new end of a session into the kernel.
func (t *Terminator) Moved(id session.ID, number uint64) {
	err := t.gate.move(id, number)
	if errors.Is(err, bpf.ErrGone) {
		t.endedInKernel(id, number)
	} else if err != nil {
		t.Log.Error("deadline not changed in the kernel: the session ends at the old one", "session", id, "error", err)
	}
}

// Relabel is session.Observer.AliasesChanged: it lets "curfew kill --local" find a session by its user's new names.
func (t *Terminator) Relabel(id session.ID, number uint64) {
	if err := t.gate.relabel(number, id); err != nil && !errors.Is(err, bpf.ErrGone) {
		t.Log.Error("names not changed in the kernel: kill --local still uses the old ones", "session", id, "error", err)
	}
}

// TakenOver is for session.Observer.TakenOver: it gives the entry of the old session in the kernel to the new one. The
// sockets keep their tags.
func (t *Terminator) TakenOver(o session.Takeover) {
	err := t.gate.rename(o)
	if errors.Is(err, bpf.ErrGone) {
		t.endedInKernel(o.New.ID, o.Number)
	} else if err != nil {
		t.Log.Error("session not replaced in the kernel: its connections end at the old deadline", "session", o.New.ID, "error", err)
	}
}
