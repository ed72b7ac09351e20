// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// KernelMap is what the kernel of one host knows of an agent's sessions. "curfew connections --local" prints it.
type KernelMap struct {
	Instance string          `json:"instance"`
	Sessions []KernelSession `json:"sessions"` // the earliest deadline first
	// Orphans are the sockets whose session the kernel no longer has. The gate is shut for them.
	Orphans []KernelSocket `json:"orphans"`
}

// KernelSession is a session that has or had connections on the host.
type KernelSession struct {
	// ID and Subject are the label that the proxy process has given to the kernel. Subject is cut at 127 bytes.
	ID      session.ID `json:"id"`
	Subject string     `json:"subject"`
	// User is an address or a user name for Subject, if the label has room for it. It can be shortened.
	User string `json:"user,omitempty"`
	// Deadline is when the kernel stops the session's data, unless the proxy process moves it before.
	Deadline time.Time `json:"deadline"`
	// DeadlineBoot is the same in CLOCK_BOOTTIME, as the kernel has it.
	DeadlineBoot session.Instant `json:"deadline_boot_ns"`
	Sockets      []KernelSocket  `json:"sockets"`
}

// KernelSocket is one leg of a connection. The kernel does not know which other socket belongs to it.
type KernelSocket struct {
	Leg    string         `json:"leg"` // "client" or "upstream"
	Local  netip.AddrPort `json:"local"`
	Remote netip.AddrPort `json:"remote"`
	Cookie uint64         `json:"cookie"` // SO_COOKIE
	// State is "alive" while data passes. Otherwise it is "no-session", "session-over", "connection-over" or "goodbye".
	State string `json:"state"`
}
