// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"time"
)

// Values of Session.Method.
const (
	MethodBrowser = "browser"
	MethodDevice  = "device"  // a code that is entered on another device
	MethodToken   = "token"   // a machine with a token of its platform
	MethodBearer  = "bearer"  // a program that calls the administration API; no session has this method
	MethodControl = "control" // created by an operator; also the issuer of such an identity
)

// WarnBefore is how long before the end of a session its user is warned.
const WarnBefore = 10 * time.Minute

// Session is one sign-in of a user, bound to one client key. Deadlines only move to an earlier time. The Table returns copies; do not
// modify the slices in them.
type Session struct {
	ID       ID       `json:"id"`
	Identity Identity `json:"identity"`
	Key      Key      `json:"key"`
	Facts
	Created time.Time `json:"created"`
	// Deadline is Until as wall time, for people.
	Deadline time.Time `json:"deadline"`
	// IdleTimeout is the time from the last activity to the end of the session; zero: no limit.
	IdleTimeout time.Duration `json:"idle_timeout,omitzero"`

	// Times by the clock Origin, which all nodes have: see Record.
	Origin    Origin     `json:"origin,omitzero"`
	Born      OriginTime `json:"born,omitzero"`
	Ends      OriginTime `json:"ends,omitzero"`      // Until by that clock
	Published OriginTime `json:"published,omitzero"` // the latest activity that was sent to all nodes, or zero
	Validated OriginTime `json:"validated,omitzero"` // when the provider last confirmed the user; zero: never

	// Times by the clock of this host.
	Until      Instant `json:"-"` // the deadline
	IdleUntil  Instant `json:"-"` // when the idle timeout ends the session, or zero
	LastActive Instant `json:"-"`

	steppedUntil Instant // see UsableUntil

	// OverdueAfter is the limit for which Table.Overdue has suspended the session on this node, or zero.
	OverdueAfter time.Duration `json:"overdue_after,omitzero"`

	// Ended is nil while the session lives.
	Ended *End `json:"ended,omitempty"`
}

// End describes how a session ended.
//
// Do not modify it.
type End struct {
	Reason  Reason    `json:"reason"`
	By      string    `json:"by,omitempty"`      // for example, "root@control" or an issuer; empty for timeouts
	Message string    `json:"message,omitempty"` // text from an administrator
	At      time.Time `json:"at"`
}

// EndsAt returns when the session ends without further activity: at its deadline or its idle timeout, whichever is
// earlier. A suspension by the wall clock counts as an end here.
func (s *Session) EndsAt() Instant { return Earliest(s.UsableUntil(), s.IdleUntil) }

// UsableUntil returns Until, or the earlier instant at which ClockSteps suspend the session on this node.
func (s *Session) UsableUntil() Instant { return Earliest(s.Until, s.steppedUntil) }

// wallOf converts a time by the clock Origin to the wall clock.
func (s *Session) wallOf(at OriginTime) time.Time { return s.Deadline.Add(time.Duration(at - s.Ends)) }

// MoveToThisBoot converts Born and Ends to the clock of Until, for a live session of an agent without a cluster. With
// the readings of an earlier boot, the session would seem newer than a logout. Earlier releases store and hand over
// such readings.
func (s *Session) MoveToThisBoot() {
	if s.Origin != (Origin{}) || s.Ended != nil || s.Ends == 0 {
		return
	}

	ends := OriginTime(s.Until)
	s.Born = cmp.Or(s.Born+ends-s.Ends, -1) // zero would mean "none"
	s.Ends = ends
}
