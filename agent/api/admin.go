// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"slices"

	"github.com/curfew-proxy/curfew/internal/session"
)

// PathAdmin is where the gateway serves the operators' API to administrators, and the dashboard.
const PathAdmin = "/admin/"

// What administrators may do. Root may do everything.
const (
	AdminView     = "view"     // see sessions, connections, nodes and events
	AdminKill     = "kill"     // end sessions by ID, subject, group or service; make and lift locks; revoke grants
	AdminKillAll  = "kill-all" // also end all sessions, and those that an expression selects
	AdminSessions = "sessions" // create sessions without a sign-in
	AdminCluster  = "cluster"  // change the members of the cluster
)

// AdminRoles lists all roles.
func AdminRoles() []string {
	return []string{AdminView, AdminKill, AdminKillAll, AdminSessions, AdminCluster}
}

// Caller is the person or program that makes a request to the operators' API.
type Caller struct {
	Name   string         `json:"name"`            // in the audit trail
	Roles  []string       `json:"roles"`           // on the control socket also "root"
	Source netip.AddrPort `json:"source,omitzero"` // zero on the control socket
	// User has the names of the user or the program. It is nil on the control socket.
	User *session.Identity `json:"user,omitempty"`
	// MayGive has the names of the grants that the caller may give to others, and MayTake to themselves.
	MayGive []string `json:"may_give,omitempty"`
	MayTake []string `json:"may_take,omitempty"`
}

// May reports whether the caller has a role. AdminKillAll includes AdminKill.
func (c Caller) May(role string) bool {
	return slices.Contains(c.Roles, role) || role == AdminKill && slices.Contains(c.Roles, AdminKillAll)
}
