// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"strings"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// ReloadCuts describes what a reload terminated, or would terminate, on one node.
type ReloadCuts struct {
	// Reload distinguishes this reload from the agent's other reloads. It is empty for a dry run.
	Reload      string `json:"reload,omitempty"`
	Connections int    `json:"connections"`
	Requests    int    `json:"requests"` // web requests on connections that stay open
	Sessions    int    `json:"sessions"` // sessions from providers that were removed
	// Undecided counts the connections and requests for which a policy engine hasn't returned a decision. They may be
	// closed later.
	Undecided int `json:"undecided"`
	// List has the first 1,000 entries across all of these counts.
	List []Cut `json:"list,omitempty"`
	// FailingEngines has the policy engines that failed or haven't responded yet, by service name.
	FailingEngines []EngineFailure `json:"failing_engines,omitempty"`
}

// EngineFailure explains why a service's policy engine isn't returning decisions. New connections are refused in the
// meantime.
type EngineFailure struct {
	Service string `json:"service"`
	Error   string `json:"error"`
	// Waiting means that the engine hasn't failed, but some responses are still pending. It may still allow new
	// connections.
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
	CutUndecided  = "undecided" // a connection or request
)

// Cut is a connection, request, or session that a reload terminates.
type Cut struct {
	Kind       string         `json:"kind"`
	User       string         `json:"user"` // the display name
	Issuer     string         `json:"issuer"`
	Subject    string         `json:"subject"`
	Session    session.ID     `json:"session"`
	Connection uint64         `json:"connection,omitempty"`
	Service    string         `json:"service,omitempty"`
	Source     netip.AddrPort `json:"source,omitzero"`
	Accounts   []string       `json:"accounts,omitempty"`
	Request    string         `json:"request,omitempty"` // the method and path
	Reason     string         `json:"reason,omitempty"`  // a reason code, as in the audit log
	Why        string         `json:"why"`               // a human-readable explanation
}

// ReloadTrial describes what reloading a given configuration would do.
type ReloadTrial struct {
	Error        string      `json:"error,omitempty"` // why the agent would reject it; if set, the other fields are empty
	Changed      []string    `json:"changed"`
	NeedsRestart []string    `json:"needs_restart"`
	Advice       string      `json:"advice,omitempty"`
	Cut          *ReloadCuts `json:"cut,omitempty"`
	Warnings     []string    `json:"warnings,omitempty"` // who would be locked out, and what they would need to do

	// RestartHint says how to apply the settings that require a restart.
	RestartHint string `json:"restart_hint,omitempty"`

	// Access says who would gain or lose access to a service.
	Access *AccessChanges `json:"access,omitempty"`
}
