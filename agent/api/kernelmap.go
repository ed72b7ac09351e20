// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// KernelMap is the state of an agent's sessions in one host's kernel, as printed by "curfew connections --local".
type KernelMap struct {
	Instance string          `json:"instance"`
	Sessions []KernelSession `json:"sessions"` // earliest deadline first
	// Orphans are the sockets whose session is no longer in the kernel. The gate is closed for them.
	Orphans []KernelSocket `json:"orphans"`
}

// KernelSession is a session that has or had connections on the host.
type KernelSession struct {
	// ID and Subject are the label that the proxy process gave to the kernel. Subject is truncated to 127 bytes.
	ID      session.ID `json:"id"`
	Subject string     `json:"subject"`
	// User is an email address or username for Subject, if it fits in the label. It may be truncated.
	User string `json:"user,omitempty"`
	// Deadline is when the kernel stops the session's data, unless the proxy process moves the deadline first.
	Deadline time.Time `json:"deadline"`
	// DeadlineBoot is the same deadline in CLOCK_BOOTTIME, as stored in the kernel.
	DeadlineBoot session.Instant `json:"deadline_boot_ns"`
	Sockets      []KernelSocket  `json:"sockets"`
}

// KernelSocket is one leg of a connection. The kernel doesn't track which socket is the other leg.
type KernelSocket struct {
	Leg    string         `json:"leg"` // "client" or "upstream"
	Local  netip.AddrPort `json:"local"`
	Remote netip.AddrPort `json:"remote"`
	Cookie uint64         `json:"cookie"` // SO_COOKIE
	// State is "alive" while data can pass. Otherwise, it is "no-session", "session-over", "connection-over", or
	// "goodbye".
	State string `json:"state"`
}
