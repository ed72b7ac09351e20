// SPDX-License-Identifier: Apache-2.0

// Package phrase defines the text fragments that a program looks for in another process's messages or in stored
// records. The other side may be a different release, so a reworded message must keep its phrase.
package phrase

// The client looks for these in the last bytes of a tunnel, to tell the agent's notice of an end from other data.
const (
	SessionEnded = "your session has ended"
	Login        = "curfew login" // the client also adds the agent's address to it, and error pages leave it out
)

// The command line looks for these in the hints and verdicts of an agent.
const (
	RepeatKill       = "repeat the kill" // at the end of a hint, these three get the command appended
	RepeatRevocation = "repeat the revocation"
	RepeatDrill      = "repeat the drill"
	OnThatNode       = "on that node" // before ": COMMAND", these two say that the command is for another host
	ThereWith        = "there with"
	On               = " on " // after "`COMMAND`", these two say the same
	There            = " there"
	AgentLog         = "journalctl -u curfew"               // replaced in a pod
	LocalKill        = "curfew kill --local --subject NAME" // for an agent that hangs; gets the real selectors
	LookForStatement = "; look for the statement"           // begins the advice that reports cut from a statement's reason
)

// A node compares the refusals of other nodes with these.
const (
	UnknownRequest   = "request of an unknown kind"
	Upgrading        = "this node is being upgraded"
	RemovalNotStored = "the node is removed, but this node forgets it at its next restart"
	BadToken         = "the token is used up, has expired, or was made by another authority"
	NameTaken        = "a running member has this node's name: " +
		"set another name in the configuration, or repeat the setup with --name"
)

const (
	// Crash begins the message of the audit log's gap record after a crash. Searches tell it from other gaps by this.
	Crash = "the agent has not stopped in order"
	// OverBudget is in the audit writer's error for a record that exceeds a budget. The proxy process looks for it.
	OverBudget = "used up their part of audit.max_size_mb"
	// Unreported is a statement's reason in the stored lists, which the next process compares.
	Unreported = "the proxy process of the connection has not confirmed the cancel" + LookForStatement +
		" at the server, and end it there"
	// ErrorPrefix begins a command's error. "curfew up" removes it from the output of its background process.
	ErrorPrefix = "error: "
)
