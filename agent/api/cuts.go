// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"strings"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// ReloadCuts says what a reload has ended on one node, or would end.
type ReloadCuts struct {
	// Reload tells a real reload from the others of an agent. It is empty for a dry run.
	Reload      string `json:"reload,omitempty"`
	Connections int    `json:"connections"`
	Requests    int    `json:"requests"` // to web applications, on connections that go on
	Sessions    int    `json:"sessions"` // of removed providers
	// Undecided counts the connections and requests about which a policy engine has given no decision. They may be
	// cut later.
	Undecided int `json:"undecided"`
	// List has the first 1,000 of all these.
	List []Cut `json:"list,omitempty"`
	// FailingEngines has the policy engines that have failed or have yet to answer, by the name of the service.
	FailingEngines []EngineFailure `json:"failing_engines,omitempty"`
}

// EngineFailure says why the policy engine of a service gives no decision. New connections are refused meanwhile.
type EngineFailure struct {
	Service string `json:"service"`
	Error   string `json:"error"`
	// Waiting means that the engine has not failed, but still owes answers. It may accept new connections.
	Waiting bool `json:"waiting,omitempty"`
}

// Certain reports whether all policy engines have decided.
func (c *ReloadCuts) Certain() bool { return c.Undecided == 0 && len(c.FailingEngines) == 0 }

// Total returns the length that List would have without a limit.
func (c *ReloadCuts) Total() int { return c.Connections + c.Requests + c.Sessions + c.Undecided }

// String returns the numbers for people, such as "3 connections, 1 session". It leaves out Undecided.
func (c *ReloadCuts) String() string {
	var parts []string
	add := func(n int, noun string) {
		if n > 0 {
			parts = append(parts, listing.Count(n, noun))
		}
	}

	add(c.Connections, "connection")
	add(c.Requests, "web request")
	add(c.Sessions, "session")
	if len(parts) == 0 {
		return "nothing"
	}
	return strings.Join(parts, ", ")
}

// Values of Cut.Kind.
const (
	CutConnection = "connection"
	CutRequest    = "request"
	CutSession    = "session"
	CutUndecided  = "undecided" // a connection or a request
)

// Cut is one thing that a reload ends.
type Cut struct {
	Kind       string         `json:"kind"`
	User       string         `json:"user"` // as lists show the name
	Issuer     string         `json:"issuer"`
	Subject    string         `json:"subject"`
	Session    session.ID     `json:"session"`
	Connection uint64         `json:"connection,omitempty"`
	Service    string         `json:"service,omitempty"`
	Source     netip.AddrPort `json:"source,omitzero"`
	Accounts   []string       `json:"accounts,omitempty"`
	Request    string         `json:"request,omitempty"` // the method and the path
	Reason     string         `json:"reason,omitempty"`  // a code as in the audit trail
	Why        string         `json:"why"`               // for people
}

// ReloadTrial says what a reload with a configuration would do.
type ReloadTrial struct {
	Error        string      `json:"error,omitempty"` // why the agent would refuse it; the other fields are then empty
	Changed      []string    `json:"changed"`
	NeedsRestart []string    `json:"needs_restart"`
	Advice       string      `json:"advice,omitempty"`
	Cut          *ReloadCuts `json:"cut,omitempty"`
	Warnings     []string    `json:"warnings,omitempty"` // who would be locked out, and what they must do

	// RestartHint says how to apply the keys that need a restart.
	RestartHint string `json:"restart_hint,omitempty"`

	// Access says who would gain or lose a service.
	Access *AccessChanges `json:"access,omitempty"`
}
