// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"time"
)

// Why policy ends a connection at a time that was known before. They come with ReasonPolicy.
var (
	ErrTimeOver     = errors.New("the time allowed by policy ran out")
	ErrEngineSilent = errors.New("the policy engine was unreachable for too long")
)

// ErrSignInTooOld is in a refusal by a rule that would allow the user after an extension of the session.
var ErrSignInTooOld = errors.New("the sign-in is too old")

// ConnectionEnd says when and why a connection ends while its session goes on. The zero value means never.
type ConnectionEnd struct {
	At  Instant
	Why error // a *Refusal
}

// Reached reports whether the end is now or in the past.
func (e ConnectionEnd) Reached(now Instant) bool { return e.At != 0 && now >= e.At }

// OrEarlier returns the earlier of two ends.
func (e ConnectionEnd) OrEarlier(other ConnectionEnd) ConnectionEnd {
	if Earliest(e.At, other.At) == e.At {
		return e
	}
	return other
}

var errServiceLimit = Refuse(ReasonServiceLimit, nil)

// End returns the connection's own deadline: the limit of its service, or the end from SetEnd if that is earlier.
func (c *Connection) End() ConnectionEnd {
	var end ConnectionEnd
	if set := c.end.Load(); set != nil {
		end = *set
	}
	return end.OrEarlier(ConnectionEnd{c.Limit(), errServiceLimit})
}

// Limit returns Deadline, less the time from SetMissed.
func (c *Connection) Limit() Instant {
	if c.Deadline == 0 {
		return 0
	}
	return max(c.Deadline-Instant(c.missed.Load()), 1)
}

// SetMissed records how much time the host's clock has missed since the connection began. Package terminator calls it.
func (c *Connection) SetMissed(d time.Duration) { c.missed.Store(int64(d)) }

// SetEnd replaces the end of the last call. It only records it: package terminator carries it out.
func (c *Connection) SetEnd(end ConnectionEnd) { c.end.Store(&end) }
