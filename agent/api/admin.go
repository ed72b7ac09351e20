// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"slices"

	"github.com/curfew-proxy/curfew/internal/session"
)

// PathAdmin is where the main port serves the admin API and the dashboard.
const PathAdmin = "/admin/"

// Administrator roles. Root can do everything.
const (
	AdminView     = "view"     // view sessions, connections, nodes, and events
	AdminKill     = "kill"     // kill sessions by ID, subject, group, or service; create and lift locks; revoke grants
	AdminKillAll  = "kill-all" // also kill all sessions, or those selected by an expression
	AdminSessions = "sessions" // create sessions without a sign-in
	AdminCluster  = "cluster"  // change cluster membership
)

// AdminRoles lists all roles.
func AdminRoles() []string {
	return []string{AdminView, AdminKill, AdminKillAll, AdminSessions, AdminCluster}
}

// Caller is the user or program making a request to the admin API.
type Caller struct {
	Name   string         `json:"name"`            // as recorded in the audit log
	Roles  []string       `json:"roles"`           // includes "root" on the control socket
	Source netip.AddrPort `json:"source,omitzero"` // empty on the control socket
	// User identifies the user or program. It is nil on the control socket.
	User *session.Identity `json:"user,omitempty"`
	// MayGive lists the grants that the caller can give to others, and MayTake lists the ones they can give to
	// themselves.
	MayGive []string `json:"may_give,omitempty"`
	MayTake []string `json:"may_take,omitempty"`
}

// May reports whether the caller has a role. AdminKillAll includes AdminKill.
func (c Caller) May(role string) bool {
	return slices.Contains(c.Roles, role) || role == AdminKill && slices.Contains(c.Roles, AdminKillAll)
}
