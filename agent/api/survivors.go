// SPDX-License-Identifier: Apache-2.0

package api

import "github.com/curfew-proxy/curfew/internal/session"

// Survivors describes what goes on at SSH hosts without making an order fail. Each list has up to MaxListed elements.
type Survivors struct {
	// Spared describes the first of the processes that the setting "spare_shared" leaves running.
	Spared   []Process           `json:"spared,omitempty"`
	Revoked  []RevokedUser       `json:"revoked,omitempty"`
	Unmarked []UnmarkedProcesses `json:"unmarked,omitempty"`
}

// IsZero reports whether all lists are empty.
func (s Survivors) IsZero() bool { return len(s.Spared)+len(s.Revoked)+len(s.Unmarked) == 0 }

// RevokedUser counts the processes that a person has on one node, although the provider has ended a session or sent a
// security event. The person has not signed in since.
type RevokedUser struct {
	Node      string      `json:"node,omitempty"`
	User      string      `json:"user"` // as in Process
	Issuer    string      `json:"issuer"`
	Subject   string      `json:"subject"`
	End       session.End `json:"end"` // the provider's newest
	Processes int         `json:"processes"`
	Command   string      `json:"command"` // the kill that ends them
}

// UnmarkedProcesses counts the processes of a Unix user, as which a person has logged in, that belong to no tracked
// login. No order ends them. They can be the person's jobs, or somebody else's.
type UnmarkedProcesses struct {
	Node     string `json:"node,omitempty"`
	UnixUser string `json:"unix_user,omitempty"` // empty if none were found; Service is set then
	Count    int    `json:"count"`
	PIDs     []int  `json:"pids,omitempty"` // up to five
	// Service is set if a login through this service has got no mark at all, as with Dropbear.
	Service string `json:"service,omitempty"`
}
