// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/servicename"
)

// Actions in the audit trail.
const (
	AuditSignIn     = "sign-in"    // a session was created
	AuditConnection = "connection" // a connection was opened
	AuditClose      = "close"      // a connection was closed
	AuditRefusal    = "refusal"    // a connection, a sign-in or a request of an administrator was refused
	AuditEnd        = "end"        // a session ended
	AuditKill       = "kill"       // an administrator or a webhook ended sessions
	AuditPolicy     = "policy"     // the configuration changed
	AuditCluster    = "cluster"    // the members of the cluster changed, or a node was drained
	AuditLock       = "lock"       // an administrator locked a user or a group out
	AuditUnlock     = "unlock"     // an administrator lifted locks
	AuditGap        = "gap"        // earlier records could not be written

	AuditCertificate = "certificate" // the privileged process has signed a certificate for an account
	AuditKeepActive  = "keep-active" // a user kept a session active for a command
	AuditStatement   = "statement"   // a database statement was running at the end of its connection
	AuditOrder       = "order"       // the result of a deactivation, a provider's signal or a sign-out
	AuditProcesses   = "processes"   // a node has ended what somebody had started through SSH
	AuditKeep        = "keep"        // root has started a program that no order will end
	AuditDrill       = "drill"       // an administrator has tested that kills and deadlines work
)

// AuditActions lists all actions.
func AuditActions() []string {
	return []string{AuditSignIn, AuditConnection, AuditClose, AuditRefusal, AuditEnd, AuditKill, AuditPolicy,
		AuditCluster, AuditGap, AuditLock, AuditUnlock, AuditCertificate, AuditKeepActive, AuditOrder, AuditStatement,
		AuditProcesses, AuditKeep, AuditDrill}
}

// AuditRecord is one entry of the audit trail: who did what, to whom, from where and why.
type AuditRecord struct {
	Time    time.Time      `json:"time"`
	Node    string         `json:"node"`
	Action  string         `json:"action"`
	By      string         `json:"by,omitempty"`      // the administrator or the issuer
	Subject string         `json:"subject,omitempty"` // the user
	Session session.ID     `json:"session,omitzero"`
	Service string         `json:"service,omitempty"`
	Source  netip.AddrPort `json:"source,omitzero"`   // the port is 0 for sign-ins, which take several connections
	Reason  string         `json:"reason,omitempty"`  // a code, such as idle-timeout
	Message string         `json:"message,omitempty"` // for people
	// Decision is the ID that the log of an external policy engine has.
	Decision string `json:"decision_id,omitempty"`
	// Kill is the result of a kill or another order. It is nil for other actions.
	Kill *AuditedKill `json:"kill,omitempty"`
	// Sessions takes the place of Session and the user's names in an end that a large order has given to several.
	// It is a pointer, so that records can be compared. See Listed.
	Sessions *[]AuditedSession `json:"sessions,omitempty"`
	// Lock is the lock that was made or lifted. It is nil for other actions.
	Lock *AuditedLock `json:"lock,omitempty"`
	// Verdict says whether an order has taken access away. It has no hints. Earlier releases wrote none: see Judged.
	Verdict *Verdict `json:"verdict,omitempty"`
	// StatementsCancelled and StatementsMayRun count the database statements that were running at the end of a session.
	StatementsCancelled int `json:"statements_cancelled,omitempty"`
	StatementsMayRun    int `json:"statements_may_run,omitempty"`

	// The other names of Subject: see User.
	Issuer   string `json:"issuer,omitempty"`
	UserName string `json:"user_name,omitempty"`
	UPN      string `json:"upn,omitempty"`
	Email    string `json:"email,omitempty"`
	// Repeats is set if the record sums up several connections or refusals.
	Repeats AuditedRepeats `json:"repeats,omitzero"`

	// Account is the server's account. For SSH it has all that the user could choose, with commas between them.
	Account string `json:"account,omitempty"`
	// UpstreamConnection is the ID of the connection in the logs of a MySQL server with accounts.
	UpstreamConnection uint32 `json:"upstream_connection,omitempty"`

	// Processes is set for AuditProcesses, and in the first record of an order that has found processes.
	Processes *AuditedProcesses `json:"processes,omitempty"`
	// Drill is set for AuditDrill.
	Drill *DrillResult `json:"drill,omitempty"`

	// Groups has the first groups of the user in a sign-in. It is a pointer, so that records can be compared.
	Groups *[]string `json:"groups,omitempty"`
	// GroupsLeftOut counts the groups that did not fit into the record.
	GroupsLeftOut int `json:"groups_left_out,omitempty"`
}

// AuditedProcesses describes ended processes. In the record of an order, they are those of all nodes.
type AuditedProcesses struct {
	ProcessCounts
	List []Process `json:"list,omitempty"` // the first ones, beginning with those that are left
}

// AuditedRepeats sums up connections or refusals that have no record of their own. The other fields of the record
// describe the last of them.
type AuditedRepeats struct {
	Since time.Time `json:"since"` // when the first of them happened
	Count int       `json:"count"` // how often the record's action happened
	// Closed counts the connections that were closed meanwhile. The bytes are their payload.
	Closed            int    `json:"closed,omitempty"`
	BytesFromClient   uint64 `json:"bytes_from_client,omitempty"`
	BytesFromUpstream uint64 `json:"bytes_from_upstream,omitempty"`
}

// MaxAuditRecords is the maximum number of records in an answer.
const MaxAuditRecords = 10_000

// AuditQuery selects records. Empty fields match all.
type AuditQuery struct {
	Since   time.Time `json:"since,omitzero"`
	Subject string    `json:"subject,omitempty"` // a name of the user, also in a kill: see session.Identity.HasName
	By      string    `json:"by,omitempty"`      // part of the name
	Person  string    `json:"person,omitempty"`  // part of the name of the administrator or of a user, in lower case
	Action  string    `json:"action,omitempty"`
	Service string    `json:"service,omitempty"`
	Session string    `json:"session,omitempty"` // an ID, or the beginning of one
	Limit   int       `json:"limit"`             // the maximum number of records; the newest ones are returned
	Node    string    `json:"node,omitempty"`

	OwnService bool `json:"own_service,omitempty"` // as in KillRequest
}

// Matches reports whether q selects a record.
func (q *AuditQuery) Matches(r *AuditRecord) bool {
	switch {
	case r.Time.Before(q.Since), q.Action != "" && r.Action != q.Action,
		q.Service != "" && !servicename.Matches(r.Service, q.Service):
		return false
	case !isNode(r.Node, q.Node), q.OwnService && servicename.Host(r.Service) != "":
		return false
	case !strings.Contains(strings.ToLower(r.By), strings.ToLower(q.By)):
		return false
	case q.Person != "" && !q.inName(r.By) && !r.hasUser(q.isPerson):
		return false
	}
	return (q.Subject == "" || r.hasUser(q.isSubject)) && (q.Session == "" || r.hasSession(q.Session))
}

// AuditResult has the selected records of all nodes, oldest first.
type AuditResult struct {
	Records []AuditRecord `json:"records"`
	More    bool          `json:"more,omitempty"`         // older records match, too
	Silent  []string      `json:"silent_nodes,omitempty"` // they did not answer, so their records are missing
}

// AuditedKill says which sessions and connections a kill ended, and what was verified. Destroyed, Gone, Left and
// Verified are about all nodes: see Totals.
type AuditedKill struct {
	Part        int                `json:"part"` // counts from 1: a kill of many sessions has several records
	Selected    KillRequest        `json:"selected"`
	Sessions    []AuditedSession   `json:"sessions"`
	Connections []KilledConnection `json:"connections,omitempty"`
	Destroyed   int                `json:"destroyed"`
	Left        int                `json:"left"`
	Verified    bool               `json:"verified"`
	Nodes       []KilledNode       `json:"nodes,omitempty"`
	Gone        int                `json:"gone,omitempty"`
	Silent      []string           `json:"silent_nodes,omitempty"`
	Ended       int                `json:"ended,omitempty"` // the number of sessions in all parts

	// The statements at the node of the record, as in KillResult.
	StatementsCancelled int  `json:"statements_cancelled"`
	StatementsMayRun    int  `json:"statements_may_run"`
	StatementsChecked   bool `json:"statements_checked"`
}

// AuditedSession names a session and its user.
type AuditedSession struct {
	ID      session.ID `json:"id"`
	Subject string     `json:"subject"`

	// The other names of Subject: see User.
	Issuer   string `json:"issuer,omitempty"`
	UserName string `json:"user_name,omitempty"`
	UPN      string `json:"upn,omitempty"`
	Email    string `json:"email,omitempty"`
}
