// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Actions in the audit log, with notes on the fields of their records.
const (
	// AuditSignIn means that a session was created. The reason is `browser`, `device`, `token`, or `control` for
	// `curfew sessions create`.
	AuditSignIn     = "sign-in"
	AuditConnection = "connection" // a connection was opened
	// AuditClose means that a connection was closed. The message gives the byte counts and, for `policy-denied`, the
	// cause.
	AuditClose = "close"
	// AuditRefusal means that a connection, web request, sign-in, or administrator was refused. An administrator
	// appears in both `by` and `subject`.
	AuditRefusal = "refusal"
	// AuditEnd means that a session ended. Every node records this. The first 500 sessions of a termination request
	// each get their own record; after that, sessions without connections share records and are listed in `sessions`.
	AuditEnd = "end"
	// AuditKill means that an administrator or webhook terminated sessions or a connection. After `kill --local`, the
	// agent writes the record once it's running again, and the message gives the time of the command.
	AuditKill = "kill"
	// AuditPolicy means that the configuration, one of its certificates, or a security event stream changed, or an
	// upgrade was completed or abandoned.
	AuditPolicy  = "policy"
	AuditCluster = "cluster" // cluster membership changed, or a node was drained
	// AuditLock means that an administrator locked out a user or group, in which case a `kill` follows, or a SCIM
	// client deactivated a user, in which case `by` is `scim/NAME`.
	AuditLock   = "lock"
	AuditUnlock = "unlock" // an administrator or SCIM client lifted a lock
	// AuditGap means that earlier records couldn't be written, and the message says what's missing. This record is
	// written at most once an hour, and also when the agent stops and after a crash.
	AuditGap = "gap"

	// AuditCertificate means that the agent signed a certificate for an account, and the message gives the serial
	// number. Identical requests from a session reuse the certificate for 30 seconds. A certificate for canceling
	// statements has the `user_name` "cancel".
	AuditCertificate = "certificate"
	// AuditKeepActive means that a user kept a session active for a command. The message gives the program's name as
	// reported by the client.
	AuditKeepActive = "keep-active"
	// AuditStatement means that a database statement was running when its connection closed, or its state changed
	// later. The reason is `may-run`, `not-visible`, `stopped` (by the agent), `ended` (some other way, so it may have
	// committed), `expired` (it may still be running), or `cleared`. The message gives the server's ID for the
	// connection.
	AuditStatement = "statement"
	// AuditOrder means that a deactivation, security event, provider logout, or sign-out was carried out. The result is
	// in `kill` and `verdict`.
	AuditOrder = "order"
	// AuditProcesses means that a node killed the processes that a session started over SSH. With `processes.go_on`,
	// the node left them running after a revocation by the provider. The reason and message come from the termination
	// request or timeout.
	AuditProcesses = "processes"
	// AuditKeep means that root used `curfew keep` to start or rescue a program, so kills won't affect it. The message
	// gives the program and its PID.
	AuditKeep  = "keep"
	AuditDrill = "drill" // an administrator tested that kills and deadlines work
	// AuditGrant means that someone was given temporary access. No record is written when the grant expires.
	AuditGrant = "grant"
	// AuditRevoke means that a grant was revoked before it expired, with the result in `verdict`. If that field is
	// missing, the grant was never given, because its record was written too late.
	AuditRevoke = "revoke"
	// AuditRequest means that policy allowed a web request only because of the grants in `grants`. The message gives
	// the method and path. Later requests under the same grants are aggregated.
	AuditRequest = "request"
)

// AuditActions lists all actions.
func AuditActions() []string {
	return []string{AuditSignIn, AuditConnection, AuditClose, AuditRefusal, AuditEnd, AuditKill, AuditPolicy,
		AuditCluster, AuditGap, AuditLock, AuditUnlock, AuditCertificate, AuditKeepActive, AuditOrder, AuditStatement,
		AuditProcesses, AuditKeep, AuditDrill, AuditGrant, AuditRevoke, AuditRequest}
}

// AuditRecord is one entry in the audit log: who did what, to whom, from where, and why. It always includes Time, Node,
// and Action. Other fields are omitted when empty.
type AuditRecord struct {
	Time   time.Time `json:"time"` // by the node's clock
	Node   string    `json:"node"` // the node that wrote the record
	Action string    `json:"action"`
	// By is who caused the action: `root@control`, `root` for a reload or certificate renewal, `kill --local`, an
	// administrator as `EMAIL (SUBJECT)` or `SUBJECT`, an issuer, or a sender such as `webhook/NAME`.
	By      string         `json:"by,omitempty"`
	Subject string         `json:"subject,omitempty"` // the user
	Session session.ID     `json:"session,omitzero"`
	Service string         `json:"service,omitempty"`
	Source  netip.AddrPort `json:"source,omitzero"`  // the client's or administrator's address; port 0 for sign-ins
	Reason  string         `json:"reason,omitempty"` // a code, or the administrator's text for a kill
	// Message has human-readable details and shouldn't be parsed. The error in a refusal is truncated to 256 bytes.
	Message string `json:"message,omitempty"`
	// Decision is the decision's ID in the external policy engine's log.
	Decision string `json:"decision_id,omitempty"`
	// Kill is the result of a kill or another termination request. It is nil for other actions.
	Kill *AuditedKill `json:"kill,omitempty"`
	// Sessions is set instead of Session and the user's names when several sessions from a large termination request
	// share one `end` record. It lists up to 25.
	//
	// It is a pointer, so that records can be compared. See Listed.
	Sessions *[]AuditedSession `json:"sessions,omitempty"`
	// Lock is the lock that was created or lifted. It is nil for other actions.
	Lock *AuditedLock `json:"lock,omitempty"`
	// Grant is the grant that was given or revoked. It is nil for other actions.
	Grant *Grant `json:"grant,omitempty"`
	// Services has up to 100 services whose rules refer to the grant. For a kill, lock, or other termination request,
	// it lists the services whose connections were closed.
	//
	// It is a pointer, so that records can be compared.
	Services *[]string `json:"services,omitempty"`
	// ServicesAt is where the closed connections were, as SERVICE.NODE. It omits connector services, and is absent if
	// the request closed too many connections to tell.
	//
	// It is a pointer, so that records can be compared. Earlier releases wrote none.
	ServicesAt *[]string `json:"services_at,omitempty"`
	// ByAdmin means that the grant was given or revoked through the kill role. It determines which share of the audit
	// log the record counts against.
	ByAdmin bool `json:"-"`
	// Verdict says whether the termination request took access away. It includes up to three problems of each kind,
	// without their hints.
	//
	// Earlier releases wrote none: see Judged.
	Verdict *Verdict `json:"verdict,omitempty"`
	// StatementsCancelled and StatementsMayRun count the database statements that were running when the session ended.
	StatementsCancelled int `json:"statements_cancelled,omitempty"`
	StatementsMayRun    int `json:"statements_may_run,omitempty"`

	// Issuer, UserName, UPN, and Email are the provider and the other names of Subject. Each is truncated to 512 bytes.
	Issuer   string `json:"issuer,omitempty"`
	UserName string `json:"user_name,omitempty"`
	UPN      string `json:"upn,omitempty"`
	Email    string `json:"email,omitempty"`
	// Repeats is set if the record aggregates several connections or refusals.
	Repeats AuditedRepeats `json:"repeats,omitzero"`

	// Account is the account on the server. For SSH, it's a comma-separated list of all accounts that the user could
	// choose.
	Account string `json:"account,omitempty"`
	// UpstreamConnection is the connection's ID in the logs of a MySQL server with accounts. These connections are
	// never aggregated.
	UpstreamConnection uint32 `json:"upstream_connection,omitempty"`

	// Processes is set for AuditProcesses, and in the first record of a termination request that found processes.
	Processes *AuditedProcesses `json:"processes,omitempty"`
	// Drill is set for AuditDrill. It lists up to 50 nodes, and nodes that passed are the first to be omitted.
	Drill *DrillResult `json:"drill,omitempty"`
	// Changes has old and new configuration values, either for Service or for settings outside of any service. The
	// reason is `start`, `reload`, or `upgrade`.
	//
	// It is a pointer, so that records can be compared.
	Changes *[]ConfigChange `json:"changes,omitempty"`

	// Groups has the user's groups at sign-in, as many as fit in 2 kB.
	//
	// It is a pointer, so that records can be compared.
	Groups *[]string `json:"groups,omitempty"`
	// GroupsLeftOut is the number of groups that didn't fit in the record.
	GroupsLeftOut int `json:"groups_left_out,omitempty"`

	// Grants lists the grants that allowed a connection or request, each in the form `prod (5x2xxwjfp2ba)`.
	//
	// It is a pointer, so that records can be compared.
	Grants *[]string `json:"grants,omitempty"`
}

// AuditedProcesses describes killed processes. The record of a termination request covers all nodes, while other
// records cover one session on one node. Both kinds count the same processes, so don't add them up.
type AuditedProcesses struct {
	ProcessCounts
	// List has as many processes as fit in the record, about 10 to 25. Those that are still running come first, then
	// one per user, and then one per program.
	List []Process `json:"list,omitempty"`
	// Survivors has only the first few entries of each list.
	Survivors Survivors `json:"survivors,omitzero"`
}

// AuditedRepeats aggregates connections or refusals that don't have their own records. The record's other fields
// describe the last one.
type AuditedRepeats struct {
	Since time.Time `json:"since"` // when the first one happened
	Count int       `json:"count"` // how many times the record's action happened
	// Closed counts the connections that closed during this period. BytesFromClient and BytesFromUpstream count their
	// payload.
	Closed            int    `json:"closed,omitempty"`
	BytesFromClient   uint64 `json:"bytes_from_client,omitempty"`
	BytesFromUpstream uint64 `json:"bytes_from_upstream,omitempty"`
	// Unbroken means that a connection was open the whole time, so the aggregate doesn't hide any pauses.
	Unbroken bool `json:"unbroken,omitempty"`
	// NoRoom means that connections were aggregated because the audit log was low on space.
	NoRoom bool `json:"no_room,omitempty"`
}

// MaxAuditRecords is the maximum number of records in a response.
const MaxAuditRecords = 10_000

// AuditQuery selects records. Empty fields match everything.
type AuditQuery struct {
	Since   time.Time `json:"since,omitzero"`
	Subject string    `json:"subject,omitempty"` // any of the user's names; also matches kills
	By      string    `json:"by,omitempty"`      // part of the name
	Person  string    `json:"person,omitempty"`  // part of an administrator's or user's name, in lowercase
	Action  string    `json:"action,omitempty"`
	Service string    `json:"service,omitempty"`
	Session string    `json:"session,omitempty"` // an ID or ID prefix
	// Limit is the maximum number of results, up to 10,000. The newest results are returned.
	Limit int    `json:"limit"`
	Node  string `json:"node,omitempty"`

	OwnService bool `json:"own_service,omitempty"` // set by the agent, as in KillRequest
	// ServiceNode is set by the agent to the node of a service given as SERVICE.NODE. Termination requests for that
	// service are recorded on the node that received them.
	ServiceNode string `json:"service_node,omitempty"`
}

// Matches reports whether q selects a record.
func (q *AuditQuery) Matches(r *AuditRecord) bool {
	switch {
	case r.Time.Before(q.Since), q.Action != "" && r.Action != q.Action,
		q.Service != "" && !r.isAbout(q.Service):
		return false
	case !isNode(r.Node, q.Node), q.OwnService && servicename.Host(r.Service) != "":
		return false
	case !q.MatchesServiceNode(r):
		return false
	case !strings.Contains(strings.ToLower(r.By), strings.ToLower(q.By)):
		return false
	case q.Person != "" && !q.inName(r.By) && !r.HasUser(q.isPerson):
		return false
	}
	return (q.Subject == "" || r.HasUser(q.isSubject)) && (q.Session == "" || r.hasSession(q.Session))
}

// isAbout reports whether a record concerns a service. Settings and grants concern it at each of its connectors.
func (r *AuditRecord) isAbout(service string) bool {
	isMeant := func(name string) bool { return servicename.Matches(name, service) }

	switch plain := servicename.Plain(service); {
	case r.Services != nil && (r.Action == AuditGrant || r.Action == AuditRevoke):
		return slices.Contains(*r.Services, plain)
	case r.Action == AuditPolicy:
		return r.Service == plain
	case r.Services != nil && slices.ContainsFunc(*r.Services, isMeant):
		return true
	case r.Kill != nil: // earlier releases wrote no Services
		isCut := func(c KilledConnection) bool { return isMeant(c.Service) }
		return isMeant(r.Service) || isMeant(r.Kill.Selected.Service) || slices.ContainsFunc(r.Kill.Connections, isCut)
	}
	return isMeant(r.Service)
}

// AuditResult contains the matching records from all nodes, oldest first.
type AuditResult struct {
	Records []AuditRecord `json:"records"`
	More    bool          `json:"more,omitempty"`         // older records also match
	Silent  []string      `json:"silent_nodes,omitempty"` // unreachable nodes, whose records are missing
}

// AuditedKill describes which sessions and connections a kill terminated, and what was verified. Destroyed, Gone, Left,
// and Verified cover all nodes. A record holds at most 25 sessions and 25 connections and stays under 8 kB unless the
// request is very long, so a large kill is split into several parts. Each part repeats the totals, so don't add them
// up.
//
// For records of earlier releases, see Totals.
type AuditedKill struct {
	Part        int                `json:"part"`     // starts at 1; a kill of many sessions spans several records
	Selected    KillRequest        `json:"selected"` // the request's selectors
	Sessions    []AuditedSession   `json:"sessions"`
	Connections []KilledConnection `json:"connections,omitempty"` // empty for `kill --local`
	Destroyed   int                `json:"destroyed"`
	Left        int                `json:"left"`
	Verified    bool               `json:"verified"` // same as the record's `verdict.over`; false after --no-wait in a cluster
	Nodes       []KilledNode       `json:"nodes,omitempty"`
	Gone        int                `json:"gone,omitempty"`
	Silent      []string           `json:"silent_nodes,omitempty"` // nodes that didn't respond
	Ended       int                `json:"ended,omitempty"`        // the number of sessions across all parts

	// StatementsCancelled, StatementsMayRun, and StatementsChecked cover the node that wrote the record, as in
	// KillResult.
	StatementsCancelled int  `json:"statements_cancelled"`
	StatementsMayRun    int  `json:"statements_may_run"`
	StatementsChecked   bool `json:"statements_checked"`

	Unseen *UnseenWork `json:"unseen,omitempty"` // only in the first part; nil if the kill reports no such work
}

// AuditedSession identifies a session and its user.
type AuditedSession struct {
	ID      session.ID `json:"id"`
	Subject string     `json:"subject"`

	// Issuer, UserName, UPN, and Email are the provider and the other names of Subject. Each is truncated to 512 bytes.
	Issuer   string `json:"issuer,omitempty"`
	UserName string `json:"user_name,omitempty"`
	UPN      string `json:"upn,omitempty"`
	Email    string `json:"email,omitempty"`
}
