// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/display"
)

// Limits says when a session ends.
type Limits struct {
	Idle     time.Duration // without activity; 0: no limit
	Left     time.Duration // until the deadline
	Deadline time.Time
	IdleLeft time.Duration // until it ends without activity; 0: unknown
}

func (l Limits) String() string {
	day := "Mon 15:04"
	if l.Left > 6*24*time.Hour { // a weekday would be ambiguous
		day = "2006-01-02 15:04"
	}
	last := fmt.Sprintf("%s (%s)", l.Deadline.Local().Format(day), display.In(l.Left))
	switch {
	case l.Idle == 0 || max(l.Idle, l.IdleLeft) >= l.Left:
		return "ends " + last
	case l.IdleLeft > 0:
		return fmt.Sprintf("ends %s unless it is used; at the latest %s", display.In(l.IdleLeft), last)
	}
	return fmt.Sprintf("ends after %s without activity; at the latest %s", display.Span(l.Idle), last)
}

// Address formats an address, or returns "" for an unknown one.
func Address(a netip.AddrPort) string {
	if !a.IsValid() {
		return ""
	}
	return a.String()
}

// When formats a time in the local time zone.
func When(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05 MST") }
