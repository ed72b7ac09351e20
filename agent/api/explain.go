// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// ExplainQuery asks who may connect to a service. Only Service is required.
type ExplainQuery struct {
	Service string     `json:"service"`
	Subject string     `json:"subject,omitempty"` // a name of the person; empty: all with a live session
	Source  netip.Addr `json:"source,omitzero"`
	At      time.Time  `json:"at,omitzero"` // zero: now; not in the past
	// Method and Path describe a request to a web application. Both are set, or neither.
	Method string `json:"method,omitempty"`
	Path   string `json:"path,omitempty"`
}

// Values of Explanation.Answer and SessionAccess.Answer.
const (
	AccessAllowed = "allowed"
	AccessRefused = "refused"
	AccessUnknown = "unknown" // it depends on something that the agent does not know
	AccessMixed   = "mixed"   // only for an Explanation: nodes, or people with the same name, get different answers
)

// Explanation answers an ExplainQuery.
type Explanation struct {
	ExplainQuery
	// Answer sums up all nodes. It is empty without a subject.
	Answer string            `json:"answer,omitempty"`
	Nodes  []NodeExplanation `json:"nodes"` // those that serve the service, by name
	// Silent names the nodes that have not answered, and Outdated those that are too old for the question. If two members
	// have one name, the short ID follows it, also in Stopped.
	Silent   []string `json:"silent_nodes,omitempty"`
	Outdated []string `json:"outdated_nodes,omitempty"`
	// Stopped names the nodes of the service that were shut down cleanly. They serve nobody, so they do not count.
	Stopped []string `json:"stopped_nodes,omitempty"`
}

// NodeExplanation is the answer of one node.
type NodeExplanation struct {
	Node string `json:"node"`
	// Access has an element for each live session of the subject, and one for a person without any. Without a subject,
	// it has one for each person who is not refused, and no conditions.
	Access []SessionAccess `json:"access"`
	// Refused counts the people whom a list leaves out because all their sessions are refused.
	Refused int `json:"refused_people,omitempty"`
	// Omitted counts the sessions that are missing because of a limit on the work or the answer.
	Omitted int `json:"omitted_sessions,omitempty"`
	// WayAround is advice, and has no effect on any answer.
	WayAround WayAround `json:"way_around,omitzero"`
}

// Values of SessionAccess.SourceFrom.
const (
	SourceGiven      = "given"      // by the query
	SourceConnection = "connection" // the newest open connection of the session on this node, or else on another
	SourceBound      = "bound"      // the address that the session has for plain listeners
	SourceNone       = "none"       // rules leave the address open, and a policy engine gets two assumed ones
)

// SessionAccess says what a new connection of one session would get.
type SessionAccess struct {
	User       string     `json:"user"` // as lists show the name
	Issuer     string     `json:"issuer,omitempty"`
	Subject    string     `json:"subject,omitempty"`
	Session    session.ID `json:"session,omitzero"` // zero: the person has no live session
	Source     netip.Addr `json:"source,omitzero"`
	SourceFrom string     `json:"source_from"`

	Answer string `json:"answer"`           // as in Explanation
	Reason string `json:"reason,omitempty"` // of a refusal: a code as in the audit trail
	Why    string `json:"why,omitempty"`    // for people; empty if it is allowed

	Accounts []AccountAccess `json:"accounts,omitempty"` // those that the session may use
	Grants   []Grant         `json:"grants,omitempty"`   // those that it needs for that
	// Limits has the times at which the connection would end, the earliest first. It is empty after a refusal.
	Limits     []AccessLimit `json:"limits,omitempty"`
	Conditions []Condition   `json:"conditions,omitempty"`
	Notes      []string      `json:"notes,omitempty"`
}

// AccountAccess is an account of a server that a session may use.
type AccountAccess struct {
	Name  string       `json:"name"`
	Limit *AccessLimit `json:"limit,omitempty"` // nil: neither its rule nor an engine sets an end
}

// Values of AccessLimit.By.
const (
	LimitSession = "session" // its deadline
	LimitService = "service" // its absolute_timeout
	LimitRule    = "rule"    // a rule about the time turns false
	LimitGrant   = "grant"   // the time of a grant is up
	LimitEngine  = "engine"  // valid_until
)

// AccessLimit is a time at which a connection would end.
type AccessLimit struct {
	At time.Time `json:"at"`
	By string    `json:"by"`
}

// Values of Condition.Result.
const (
	ConditionTrue    = "true"
	ConditionFalse   = "false"
	ConditionError   = "error"   // it counts as false
	ConditionUnknown = "unknown" // it depends on something that is not known, or it was not tried
)

// Values of Condition.Needs.
const (
	NeedsAll = "all"
	NeedsAny = "any"
)

// Condition is one thing that a connection needs.
type Condition struct {
	// Kind is session, lock, node, connector, allow, require, accounts, account, engine or max_connections. It is empty
	// for a part of a rule.
	Kind    string           `json:"kind,omitempty"`
	Text    string           `json:"text"`
	Result  string           `json:"result"`
	Refuses bool             `json:"refuses,omitempty"` // it is a cause of the refusal
	Detail  string           `json:"detail,omitempty"`
	Values  []ConditionValue `json:"values,omitempty"`
	Needs   string           `json:"needs,omitempty"` // how many of Parts must hold
	Parts   []Condition      `json:"parts,omitempty"`
}

// ConditionValue is the value of a variable, or of one side of a comparison, as a rule would write it.
type ConditionValue struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Fails reports whether a condition is known not to hold.
func (c *Condition) Fails() bool { return c.Result == ConditionFalse || c.Result == ConditionError }
