// SPDX-License-Identifier: Apache-2.0

package api

import "github.com/curfew-proxy/curfew/internal/session"

// Survivors describes what keeps running on SSH hosts without making a termination request fail. Each list has up to
// MaxListed entries.
type Survivors struct {
	// Spared describes the first of the processes that the "spare_shared" setting leaves running.
	Spared   []Process           `json:"spared,omitempty"`
	Revoked  []RevokedUser       `json:"revoked,omitempty"`
	Unmarked []UnmarkedProcesses `json:"unmarked,omitempty"`
}

// IsZero reports whether all lists are empty.
func (s Survivors) IsZero() bool { return len(s.Spared)+len(s.Revoked)+len(s.Unmarked) == 0 }

// RevokedUser counts the processes that a user still has on one host after the provider terminated a session or sent a
// security event. The user hasn't signed in since then.
type RevokedUser struct {
	Node      string      `json:"node,omitempty"`
	Connector string      `json:"connector,omitempty"` // set if the processes are on a connector's host
	User      string      `json:"user"`                // as in Process
	Issuer    string      `json:"issuer"`
	Subject   string      `json:"subject"`
	End       session.End `json:"end"` // the provider's most recent termination
	Processes int         `json:"processes"`
	Command   string      `json:"command"` // the command that kills the processes
}

// UnmarkedProcesses counts the untracked processes of a Unix account that a user logged in to. They don't belong to any
// tracked login, so kills don't affect them. They may be the user's jobs or someone else's.
type UnmarkedProcesses struct {
	Node      string `json:"node,omitempty"`
	Connector string `json:"connector,omitempty"` // set if the processes are on a connector's host
	UnixUser  string `json:"unix_user,omitempty"` // empty if none were found, in which case Service is set
	Count     int    `json:"count"`
	PIDs      []int  `json:"pids,omitempty"` // up to five
	// Service is set if a login through this service wasn't tagged at all, as happens with Dropbear.
	Service string `json:"service,omitempty"`
}
