// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"time"
)

// Status describes the agent to administrators.
type Status struct {
	Node    string `json:"node"`
	Gateway string `json:"gateway"` // the host:port at which clients reach the agent
	// Fingerprint is the fingerprint that users verify when they first sign in.
	Fingerprint Fingerprint `json:"fingerprint"`
	// AuthorityFingerprint is the fingerprint of the root CA behind the configured certificate, or else of the last
	// known CA in its chain. Users can provide it instead of Fingerprint.
	AuthorityFingerprint *Fingerprint `json:"authority_fingerprint,omitempty"`
	// Listen has the TCP and UDP addresses that the agent listens on.
	Listen      []netip.AddrPort `json:"listen"`
	Version     string           `json:"version"`
	Started     time.Time        `json:"started"`
	Enforcement string           `json:"enforcement"` // "kernel" or "userspace"
	Layers      []string         `json:"layers"`      // the layers that work on this host
	Ready       bool             `json:"ready"`
	Problems    []Problem        `json:"problems,omitempty"`
	Limitations []Problem        `json:"limitations,omitempty"` // worth knowing about, but not necessarily fixable
	Sessions    int              `json:"sessions"`
	Grants      int              `json:"grants,omitempty"` // the number of grants in effect
	Connections int              `json:"connections"`
	// Kills has recent kills and other terminations of sessions that had connections, newest last. It excludes timeouts
	// and anything from before the agent started.
	Kills []KillTime `json:"kills,omitempty"`
	Drain *Drain     `json:"drain,omitempty"` // nil unless the node is draining
	// OldProcesses are processes that are still relaying connections from before an upgrade.
	OldProcesses []OldProcess `json:"old_processes,omitempty"`
	// MemberProblems has the first MaxListed problems from other nodes, excluding nodes that are known to be down.
	MemberProblems []NodeProblem `json:"member_problems,omitempty"`
	// Drill is the most recent drill on any node. It is nil if there was none.
	Drill *LastDrill `json:"drill,omitempty"`
	// NeedsRestart lists the changed configuration keys that the last reload or upgrade didn't apply.
	NeedsRestart []string `json:"needs_restart,omitempty"`
}

// AboutConfiguration is Problem.About while Status.NeedsRestart has keys. Its hint is one of the others.
const (
	AboutConfiguration = "configuration"
	HintUpgrade        = "try `curfew upgrade` first, which applies most of these settings without dropping connections"
	HintRestart        = "undo the change and reload, or restart the agent, which drops this node's connections: " +
		"systemctl restart curfew"
	HintRestartPods = "restart the pods with `kubectl rollout restart`, which drops their connections"
)

// Problem is something that an administrator should fix.
type Problem struct {
	About string `json:"about"` // the affected component, such as "cluster" or "provider corp"
	Text  string `json:"text"`  // a human-readable description of the problem
	Hint  string `json:"hint"`  // what to do about it
	// Unverified means that an outsider could have triggered the report. It doesn't affect exit codes.
	Unverified bool `json:"unverified,omitempty"`
}

func (p Problem) String() string { return p.About + ": " + p.Text }

// When a service's upstream is unreachable, Problem.About is AboutUpstream followed by the service's name, and the hint
// is HintUpstream.
const (
	AboutUpstream = "upstream of "
	HintUpstream  = "check the service and any firewall between it and this host"
)

// KillTime is how long it took to terminate a session, from the request until verification finished.
type KillTime struct {
	Time     time.Time `json:"time"`
	Took     Seconds   `json:"took_seconds"`
	Verified bool      `json:"verified"` // no connections were left
}
