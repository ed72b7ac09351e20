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
		return "expires " + last
	case l.IdleLeft > 0:
		return fmt.Sprintf("expires %s unless it's used, and %s at the latest", display.In(l.IdleLeft), last)
	}
	return fmt.Sprintf("expires after %s without activity, and %s at the latest", display.Span(l.Idle), last)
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
