// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"time"
)

// Status describes the agent to operators.
type Status struct {
	Node    string `json:"node"`
	Gateway string `json:"gateway"` // host:port at which clients reach it
	// Fingerprint is what users compare when they sign in for the first time.
	Fingerprint Fingerprint `json:"fingerprint"`
	// AuthorityFingerprint is that of the root above the operator's certificate, or else of its last known CA.
	// Users can give it in place of Fingerprint.
	AuthorityFingerprint *Fingerprint `json:"authority_fingerprint,omitempty"`
	// Listen has the addresses that the agent listens on, TCP and UDP.
	Listen      []netip.AddrPort `json:"listen"`
	Version     string           `json:"version"`
	Started     time.Time        `json:"started"`
	Enforcement string           `json:"enforcement"` // "kernel" or "userspace"
	Layers      []string         `json:"layers"`      // the layers that work on this host
	Ready       bool             `json:"ready"`
	Problems    []Problem        `json:"problems,omitempty"`
	Limitations []Problem        `json:"limitations,omitempty"` // an operator should know them, but may be unable to correct them
	Sessions    int              `json:"sessions"`
	Grants      int              `json:"grants,omitempty"` // in force
	Connections int              `json:"connections"`
	// Kills has the last kills, and other ends of sessions that had connections, the newest last. It leaves out timeouts,
	// and everything from before the agent started.
	Kills []KillTime `json:"kills,omitempty"`
	Drain *Drain     `json:"drain,omitempty"` // nil unless the node drains
	// OldProcesses still relay connections from before an upgrade.
	OldProcesses []OldProcess `json:"old_processes,omitempty"`
	// MemberProblems has the first MaxListed problems of the other members that are not known to be down.
	MemberProblems []NodeProblem `json:"member_problems,omitempty"`
	// Drill is the newest drill of any member, or nil.
	Drill *LastDrill `json:"drill,omitempty"`
	// NeedsRestart names the changed keys of the configuration that the last reload or upgrade has left out.
	NeedsRestart []string `json:"needs_restart,omitempty"`
}

// AboutConfiguration is Problem.About while Status.NeedsRestart has keys. Its hint is one of the others.
const (
	AboutConfiguration = "configuration"
	HintUpgrade        = "try `curfew upgrade` first: it applies most such keys, and cuts no connection"
	HintRestart        = "undo the change and reload, or cut this node's connections with: systemctl restart curfew"
	HintRestartPods    = "restart the pods with `kubectl rollout restart`, which cuts their connections"
)

// Problem is something that an operator should correct.
type Problem struct {
	About string `json:"about"` // the part that has it, such as "cluster" or "provider corp"
	Text  string `json:"text"`  // what is wrong, for people
	Hint  string `json:"hint"`  // what to do about it
	// Unverified means that a stranger can cause the report. It changes no exit code.
	Unverified bool `json:"unverified,omitempty"`
}

func (p Problem) String() string { return p.About + ": " + p.Text }

// AboutUpstream is before the name of a service in Problem.About, and HintUpstream is the hint, if its upstream is not reached.
const (
	AboutUpstream = "upstream of "
	HintUpstream  = "check the service, and the firewall between it and this host"
)

// KillTime says how fast a session ended, from the request to the end of the check.
type KillTime struct {
	Time     time.Time `json:"time"`
	Took     Seconds   `json:"took_seconds"`
	Verified bool      `json:"verified"` // no connection was left
}
