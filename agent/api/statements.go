// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// RunningStatement describes database work that may still be running even though its connection is closed.
type RunningStatement struct {
	Node       string     `json:"node,omitempty"`
	Session    session.ID `json:"session"`
	Connection uint64     `json:"connection"` // ConnectionInfo.ID
	User       string     `json:"user"`       // the display name
	Service    string     `json:"service"`
	Account    string     `json:"account,omitempty"` // the database account
	// ServerID is the process ID in PostgreSQL or the connection ID in MySQL and MongoDB. It is zero if unknown.
	ServerID uint64 `json:"server_id,omitempty"`
	Count    int    `json:"count"` // more than one if the client sent several statements together
	Why      string `json:"why"`   // human-readable: why the last attempt couldn't confirm that it ended
	// Since is when the connection closed. Until is when the agent will stop reporting the statement, unless the server
	// still lists it.
	Since time.Time `json:"since"`
	Until time.Time `json:"until"`
}

// ClearRequest states that an administrator confirmed on the server that some statements are no longer running.
type ClearRequest struct {
	Connections []uint64 `json:"connections"` // RunningStatement.Connection; at most MaxListed
	Reason      string   `json:"reason"`
}

// ClearResult is the response to a ClearRequest.
type ClearResult struct {
	Cleared []RunningStatement `json:"cleared"`
	Silent  []string           `json:"silent,omitempty"` // nodes that didn't respond or are too old to support this request
}

// StatementSummary adds up a kill's database statements across nodes.
type StatementSummary struct {
	Cancelled, MayRun int
	Unchecked         []string // nodes that had connections and did not count their statements
}

// thisNode is the name of a node without a cluster in a StatementSummary.
const thisNode = "this node"

// Statements returns the statements of all nodes.
func (r KillResult) Statements() StatementSummary {
	if r.DryRun { // it has one count for all nodes
		return StatementSummary{MayRun: r.StatementsMayRun}
	}
	return sumStatements(r.everyNode()...)
}

// Statements returns the statements of all nodes.
func (k AuditedKill) Statements() StatementSummary {
	return KillResult{Nodes: k.Nodes, Destroyed: k.Destroyed, Left: k.Left, StatementsChecked: k.StatementsChecked,
		StatementsCancelled: k.StatementsCancelled, StatementsMayRun: k.StatementsMayRun}.Statements()
}

func sumStatements(nodes ...KilledNode) (s StatementSummary) {
	for _, n := range nodes {
		s.Cancelled += n.StatementsCancelled
		s.MayRun += n.StatementsMayRun
		if !n.StatementsChecked && n.Destroyed+n.Gone+n.Left > 0 {
			s.Unchecked = append(s.Unchecked, cmp.Or(n.Name, thisNode))
		}
	}
	return s
}

// String describes the statements for people. It is empty if none was running.
func (s StatementSummary) String() string {
	var parts []string
	if s.Cancelled+s.MayRun > 0 {
		parts = append(parts, fmt.Sprintf("%d canceled, %d may still be running", s.Cancelled, s.MayRun))
	}
	if len(s.Unchecked) > 0 {
		parts = append(parts, "not checked on "+strings.Join(s.Unchecked, ", "))
	}
	if len(parts) == 0 {
		return ""
	}
	return "statements: " + strings.Join(parts, "; ")
}
