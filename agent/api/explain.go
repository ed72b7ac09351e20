// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// ExplainQuery asks who can connect to a service. Only Service is required.
type ExplainQuery struct {
	Service string     `json:"service"`
	Subject string     `json:"subject,omitempty"` // any of the user's names; if empty, everyone with a live session
	Source  netip.Addr `json:"source,omitzero"`
	At      time.Time  `json:"at,omitzero"` // defaults to now; can't be in the past
	// Method and Path describe a request to a web application. Set both or neither.
	Method string `json:"method,omitempty"`
	Path   string `json:"path,omitempty"`
}

// Values of Explanation.Answer and SessionAccess.Answer.
const (
	AccessAllowed = "allowed"
	AccessRefused = "refused"
	AccessUnknown = "unknown" // it depends on information that the agent doesn't have
	AccessMixed   = "mixed"   // only in an Explanation: results differ between nodes or users with the same name
)

// Explanation is the response to an ExplainQuery.
type Explanation struct {
	ExplainQuery
	// Answer is the combined result from all nodes. It is empty without a subject.
	Answer string            `json:"answer,omitempty"`
	Nodes  []NodeExplanation `json:"nodes"` // the nodes that serve the service, sorted by name
	// Silent lists the nodes that didn't respond, and Outdated lists those that are too old to support this request. If
	// two nodes share a name, it's followed by the short ID, here and in Stopped.
	Silent   []string `json:"silent_nodes,omitempty"`
	Outdated []string `json:"outdated_nodes,omitempty"`
	// Stopped lists the service's nodes that were shut down cleanly. They aren't serving anyone, so they don't affect
	// the result.
	Stopped []string `json:"stopped_nodes,omitempty"`
}

// NodeExplanation is one node's response.
type NodeExplanation struct {
	Node string `json:"node"`
	// Access has an entry for each of the subject's live sessions, or a single entry for a user who has none. Without a
	// subject, it has an entry for each user who isn't refused, and omits conditions.
	Access []SessionAccess `json:"access"`
	// Refused counts the users who aren't listed because all their sessions are refused.
	Refused int `json:"refused_people,omitempty"`
	// Omitted counts the sessions that were left out because of a limit on processing or response size.
	Omitted int `json:"omitted_sessions,omitempty"`
	// WayAround is advisory, and doesn't affect any result.
	WayAround WayAround `json:"way_around,omitzero"`
}

// Values of SessionAccess.SourceFrom.
const (
	SourceGiven      = "given"      // given in the query
	SourceConnection = "connection" // the session's newest open connection on this node, or else on another
	SourceBound      = "bound"      // the address bound to the session for plain listeners
	SourceNone       = "none"       // rules treat the address as unknown, and a policy engine gets two assumed ones
)

// SessionAccess describes what would happen to a new connection from one session.
type SessionAccess struct {
	User       string     `json:"user"` // the display name
	Issuer     string     `json:"issuer,omitempty"`
	Subject    string     `json:"subject,omitempty"`
	Session    session.ID `json:"session,omitzero"` // zero if the user has no live session
	Source     netip.Addr `json:"source,omitzero"`
	SourceFrom string     `json:"source_from"`

	Answer string `json:"answer"`           // as in Explanation
	Reason string `json:"reason,omitempty"` // the reason code for a refusal, as in the audit log
	Why    string `json:"why,omitempty"`    // a human-readable explanation; empty if access is allowed

	Accounts []AccountAccess `json:"accounts,omitempty"` // the accounts that the session can use
	Grants   []Grant         `json:"grants,omitempty"`   // the grants that this access depends on
	// Limits has the times at which the connection would be closed, earliest first. It is empty if access is refused.
	Limits     []AccessLimit `json:"limits,omitempty"`
	Conditions []Condition   `json:"conditions,omitempty"`
	Notes      []string      `json:"notes,omitempty"`
}

// AccountAccess is a server account that a session can use.
type AccountAccess struct {
	Name  string       `json:"name"`
	Limit *AccessLimit `json:"limit,omitempty"` // nil if neither its rule nor an engine sets a time limit
}

// Values of AccessLimit.By.
const (
	LimitSession = "session" // the session's deadline
	LimitService = "service" // the service's absolute_timeout
	LimitRule    = "rule"    // a time-based rule becomes false
	LimitGrant   = "grant"   // a grant expires
	LimitEngine  = "engine"  // the policy engine's valid_until
)

// AccessLimit is a time at which a connection would be closed.
type AccessLimit struct {
	At time.Time `json:"at"`
	By string    `json:"by"`
}

// Values of Condition.Result.
const (
	ConditionTrue    = "true"
	ConditionFalse   = "false"
	ConditionError   = "error"   // treated as false
	ConditionUnknown = "unknown" // it depends on something unknown, or wasn't evaluated
)

// Values of Condition.Needs.
const (
	NeedsAll = "all"
	NeedsAny = "any"
)

// Condition is one requirement that a connection must meet.
type Condition struct {
	// Kind is session, lock, node, connector, allow, require, accounts, account, engine, or max_connections. It is
	// empty for part of a rule.
	Kind    string           `json:"kind,omitempty"`
	Text    string           `json:"text"`
	Result  string           `json:"result"`
	Refuses bool             `json:"refuses,omitempty"` // this condition is a cause of the refusal
	Detail  string           `json:"detail,omitempty"`
	Values  []ConditionValue `json:"values,omitempty"`
	Needs   string           `json:"needs,omitempty"` // how many of Parts must be true
	Parts   []Condition      `json:"parts,omitempty"`
}

// ConditionValue is the value of a variable or of one side of a comparison, written as it would be in a rule.
type ConditionValue struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Fails reports whether a condition is known not to hold.
func (c *Condition) Fails() bool { return c.Result == ConditionFalse || c.Result == ConditionError }
