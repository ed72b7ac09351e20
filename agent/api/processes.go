// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Process describes a process that someone started through an SSH service on a node's own host or on a connector's.
// Arguments are omitted because they can contain secrets.
type Process struct {
	Node    string     `json:"node,omitempty"` // the node that carried the login
	Session session.ID `json:"session"`        // the session may have ended long ago
	User    string     `json:"user"`           // the user's display name
	Issuer  string     `json:"issuer"`
	Subject string     `json:"subject"`
	Service string     `json:"service"` // SERVICE.CONNECTOR if the process is on a connector's host

	PID int `json:"pid"`
	// Program is the process name according to the kernel. It's at most 15 bytes long, and the process can change it.
	Program string `json:"program"`
	UID     uint32 `json:"uid"`
	// UnixUser is the name for UID in /etc/passwd, or the number if there is none.
	UnixUser string    `json:"unix_user"`
	Started  time.Time `json:"started"`

	// Outcome is OutcomeEnded or OutcomeLeft after a termination request, OutcomeMatched in a dry run, OutcomeSpared
	// for spared processes, and empty in a process list.
	Outcome string `json:"outcome,omitempty"`
	// Shared is SharedScope or SharedMount if other users probably depend on the process.
	Shared string `json:"shared,omitempty"`
	// Scope is the systemd unit for SharedScope. A container's unit has the container ID in its name.
	Scope string `json:"scope,omitempty"`
}

// Host returns the connector or the node on whose host the process runs.
func (p Process) Host() string { return cmp.Or(servicename.Host(p.Service), p.Node) }

// Values of Process.Shared.
const (
	SharedScope = "system-scope" // root moved it or an ancestor into a systemd scope, as happens for containers
	SharedMount = "mount"        // it serves a FUSE file system that root mounted
)

// OutcomeSpared means that a process keeps running because of the "spare_shared" setting.
const OutcomeSpared = "spared"

// OutcomeEnded means that the termination request found a process, and the process exited.
const OutcomeEnded = "ended"

// ProcessCounts describes what a termination request did to processes.
type ProcessCounts struct {
	Ended int `json:"ended"` // processes that were killed, or would be in a dry run
	Left  int `json:"left"`  // processes that received SIGKILL but still exist
	// Lost counts the processes that the kernel couldn't tag when they started. There's no way to tell whether they're
	// still running.
	Lost int `json:"lost"`
	// Error says why the node couldn't inspect its processes, or those on its connectors' hosts.
	Error string `json:"error,omitempty"`
	// Unseen means that the request skipped a node that tracks processes. The node will kill them when it recovers.
	Unseen bool `json:"unseen,omitempty"`
	// UnseenOn describes connectors' hosts where processes may keep running because a connector or a node is gone.
	UnseenOn string `json:"unseen_on,omitempty"`

	// Shared counts the processes in Ended and Left that other users probably depended on.
	Shared int `json:"shared,omitempty"`
	// Spared counts the shared processes that keep running because of the "spare_shared" setting.
	Spared int `json:"spared,omitempty"`
	// GoOn counts the processes left running after a revocation by the provider or a kill with `spare_processes`.
	GoOn int `json:"go_on,omitempty"`
}

// ConnectorFailure begins the part of ProcessCounts.Error that is about a connector, and is followed by its name.
const ConnectorFailure = "connector "

// Total returns the number of the processes that an order was meant to end.
func (c ProcessCounts) Total() int { return c.Ended + c.Left + c.Lost }

// Plus returns the sum of two counts, with the first error.
func (c ProcessCounts) Plus(other ProcessCounts) ProcessCounts {
	c.Ended += other.Ended
	c.Left += other.Left
	c.Lost += other.Lost
	c.Shared += other.Shared
	c.Spared += other.Spared
	c.GoOn += other.GoOn
	c.Unseen = c.Unseen || other.Unseen
	c.UnseenOn = cmp.Or(c.UnseenOn, other.UnseenOn)
	c.Error = cmp.Or(c.Error, other.Error)
	return c
}

// AllProcesses adds up the processes of all nodes.
func (r KillResult) AllProcesses() (sum ProcessCounts) {
	if r.DryRun { // it has one count for all nodes
		return r.Processes
	}

	for _, n := range r.everyNode() {
		sum = sum.Plus(n.Processes)
	}
	return sum
}

// MaxProcesses is the maximum number of processes in a ProcessList.
const MaxProcesses = 1000

// ProcessQuery selects processes. Empty fields match everything.
type ProcessQuery struct {
	Subject string `json:"subject,omitempty"` // any of the user's names, as in KillRequest
	Service string `json:"service,omitempty"`
	Node    string `json:"node,omitempty"`
	// Revoked selects only the processes of the users in ProcessList.Revoked, so other connectors' hosts aren't asked.
	Revoked bool `json:"revoked,omitempty"`
}

// ProcessList lists the processes that users are running across all nodes, sorted by user, node, and age. It contains
// at most MaxProcesses.
type ProcessList struct {
	Processes []Process `json:"processes"`
	Total     int       `json:"total"`          // the number of matching processes on the nodes that responded
	Lost      int       `json:"lost,omitempty"` // as in ProcessCounts
	// Silent lists the nodes that track processes but didn't respond, including stopped nodes, and such connectors.
	Silent []string `json:"silent_nodes,omitempty"`
	// Tracked and Untracked list the SSH services with and without the "processes" setting.
	Tracked   []string `json:"tracked_services,omitempty"`
	Untracked []string `json:"untracked_services,omitempty"`
	// Revoked has up to MaxListed users whose processes are still running after their provider terminated a session.
	Revoked []RevokedUser `json:"revoked,omitempty"`
}

// KeepRequest tells the agent that root is about to start or rescue a program that kills won't affect.
type KeepRequest struct {
	Login   uint64 `json:"login"` // the login in the process tag
	PID     int    `json:"pid"`
	Program string `json:"program"` // without arguments
}

func judgeProcesses(node KilledNode) (problems []OrderProblem) {
	p := node.Processes
	if p.Left > 0 {
		text := "could not kill " + listing.Count(p.Left, "process") + node.on()
		problems = append(problems, ProblemProcessLeft.about(node.Name, text))
	}
	if p.Error != "" {
		text := "processes were not checked" + node.on() + ": " + strings.ReplaceAll(p.Error, "\n", "; ")
		unchecked := ProblemProcessLeft.about(node.Name, text)
		unchecked.Hint = "run the kill again, or run it on that host with --local; see: curfew doctor"
		if strings.HasPrefix(p.Error, ConnectorFailure) {
			unchecked.Hint = "they'll be killed as soon as the connector's host responds; see: curfew connectors"
		}
		problems = append(problems, unchecked)
	}
	if p.Lost > 0 {
		text := "the kernel lost track of " + listing.Count(p.Lost, "process") + node.on()
		problems = append(problems, ProblemProcessLost.about(node.Name, text))
	}
	if p.Spared > 0 {
		text := "the spare_shared setting leaves " + listing.Count(p.Spared, "process") + " running" + node.on()
		problems = append(problems, ProblemProcessesSpared.about(node.Name, text))
	}
	if p.Unseen {
		problems = append(problems, ProblemProcessesUnseen.at(node.Name))
	}
	if p.UnseenOn != "" {
		unseen := ProblemProcessesUnseen.about(node.Name, "processes may still be running on "+p.UnseenOn)
		unseen.Hint = "to kill all users' tracked processes on such a host, run this there: curfew kill --local --all"
		problems = append(problems, unseen)
	}
	return problems
}
