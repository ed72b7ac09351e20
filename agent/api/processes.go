// SPDX-License-Identifier: Apache-2.0

package api

import (
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Process describes a process that somebody has started through an SSH service on a node's own host. It has no
// arguments, because those can hold secrets.
type Process struct {
	Node    string     `json:"node,omitempty"`
	Session session.ID `json:"session"` // it may have ended long ago
	User    string     `json:"user"`    // the person, as lists show the name
	Issuer  string     `json:"issuer"`
	Subject string     `json:"subject"`
	Service string     `json:"service"`

	PID int `json:"pid"`
	// Program is the name that the kernel has: at most 15 bytes, which the process can change.
	Program string `json:"program"`
	UID     uint32 `json:"uid"`
	// UnixUser is the name of UID in /etc/passwd, or else the number.
	UnixUser string    `json:"unix_user"`
	Started  time.Time `json:"started"`

	// Outcome is OutcomeEnded or OutcomeLeft after an order, OutcomeMatched in a dry run, and empty in a list.
	// Among the spared processes it is OutcomeSpared.
	Outcome string `json:"outcome,omitempty"`
	// Shared is SharedScope or SharedMount if other people probably depend on the process.
	Shared string `json:"shared,omitempty"`
	// Scope is the unit of systemd for SharedScope. That of a container has the container's ID in its name.
	Scope string `json:"scope,omitempty"`
}

// Values of Process.Shared.
const (
	SharedScope = "system-scope" // root has moved it or an ancestor into a scope of systemd, as for a container
	SharedMount = "mount"        // it serves a file system that root has mounted with FUSE
)

// OutcomeSpared means that a process goes on because of the setting "spare_shared".
const OutcomeSpared = "spared"

// OutcomeEnded means that the order has found a process, which has then exited.
const OutcomeEnded = "ended"

// ProcessCounts says what an order has done to processes.
type ProcessCounts struct {
	Ended int `json:"ended"` // in a dry run: those that would end
	Left  int `json:"left"`  // they got SIGKILL, and still exist
	// Lost counts the processes that the kernel could not mark when they began. Nobody knows whether they still run.
	Lost int `json:"lost"`
	// Error says why the node could not look at its processes.
	Error string `json:"error,omitempty"`
	// Unseen means that the order has passed over a node that tracks processes. It ends them when it is back.
	Unseen bool `json:"unseen,omitempty"`

	// Shared counts those of Ended and Left on which other people have probably depended.
	Shared int `json:"shared,omitempty"`
	// Spared counts the shared processes that go on because of the setting "spare_shared".
	Spared int `json:"spared,omitempty"`
	// GoOn counts the processes that a provider's revocation, or a kill with `spare_processes`, leaves running.
	GoOn int `json:"go_on,omitempty"`
}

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
	if c.Error == "" {
		c.Error = other.Error
	}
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

// MaxProcesses is the largest number of processes in a ProcessList.
const MaxProcesses = 1000

// ProcessQuery selects processes. Empty fields match all.
type ProcessQuery struct {
	Subject string `json:"subject,omitempty"` // a name of the person, as in KillRequest
	Service string `json:"service,omitempty"`
	Node    string `json:"node,omitempty"`
}

// ProcessList has what people have running on all nodes, sorted by person, node and age. It lists at most
// MaxProcesses.
type ProcessList struct {
	Processes []Process `json:"processes"`
	Total     int       `json:"total"`          // of the matching processes on the nodes that have answered
	Lost      int       `json:"lost,omitempty"` // as in ProcessCounts
	// Silent names the nodes that track processes and have not answered, also stopped ones.
	Silent []string `json:"silent_nodes,omitempty"`
	// Tracked and Untracked name the SSH services with and without the setting "processes".
	Tracked   []string `json:"tracked_services,omitempty"`
	Untracked []string `json:"untracked_services,omitempty"`
	// Revoked has up to MaxListed people whose processes go on after their provider has ended a session.
	Revoked []RevokedUser `json:"revoked,omitempty"`
}

// KeepRequest tells the agent that root is about to start or rescue a program, which no order will end.
type KeepRequest struct {
	Login   uint64 `json:"login"` // in the mark of the process
	PID     int    `json:"pid"`
	Program string `json:"program"` // without arguments
}

func judgeProcesses(node KilledNode) (problems []OrderProblem) {
	p := node.Processes
	if p.Left > 0 {
		text := listing.Count(p.Left, "process") + " could not be ended" + node.on()
		problems = append(problems, ProblemProcessLeft.about(node.Name, text))
	}
	if p.Error != "" {
		text := "processes were not checked" + node.on() + ": " + strings.ReplaceAll(p.Error, "\n", "; ")
		unchecked := ProblemProcessLeft.about(node.Name, text)
		unchecked.Hint = "repeat the kill, or run it on that host with --local; see: curfew doctor"
		problems = append(problems, unchecked)
	}
	if p.Lost > 0 {
		text := "the kernel has lost track of " + listing.Count(p.Lost, "process") + node.on()
		problems = append(problems, ProblemProcessLost.about(node.Name, text))
	}
	if p.Spared > 0 {
		text := "the setting spare_shared leaves " + listing.Count(p.Spared, "process") + " running" + node.on()
		problems = append(problems, ProblemProcessesSpared.about(node.Name, text))
	}
	if p.Unseen {
		problems = append(problems, ProblemProcessesUnseen.at(node.Name))
	}
	return problems
}
