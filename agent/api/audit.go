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

// Actions in the audit trail, with the fields of their records that need a remark.
const (
	// AuditSignIn means that a session was created. The reason is `browser`, `device`, `token`, or `control` for
	// `curfew sessions create`.
	AuditSignIn     = "sign-in"
	AuditConnection = "connection" // a connection was opened
	// AuditClose means that a connection was closed. The message has the bytes, and for `policy-denied` the cause.
	AuditClose = "close"
	// AuditRefusal means that a connection, a web request, a sign-in or an administrator was refused. An administrator
	// is in both `by` and `subject`.
	AuditRefusal = "refusal"
	// AuditEnd means that a session ended. Every node records that. Of one order, the first 500 sessions get a record
	// each. After that, sessions without connections share records, in `sessions`.
	AuditEnd = "end"
	// AuditKill means that an administrator or a webhook ended sessions or a connection. After `kill --local`, the
	// agent writes the record when it runs again, and the message has the time of the command.
	AuditKill = "kill"
	// AuditPolicy means that the configuration, a certificate in it, or a stream of security events changed; or an upgrade
	// was done or given up.
	AuditPolicy  = "policy"
	AuditCluster = "cluster" // the members of the cluster changed, or a node was drained
	// AuditLock means that an administrator locked a user or a group out, and a `kill` follows; or a SCIM client (`by`
	// is `scim/NAME`) deactivated a user.
	AuditLock   = "lock"
	AuditUnlock = "unlock" // an administrator or a SCIM client lifted a lock
	// AuditGap means that earlier records could not be written; the message says what is missing. It is written at most
	// once an hour, when the agent stops, and after a crash.
	AuditGap = "gap"

	// AuditCertificate means that the agent signed a certificate for an account; the message has the serial number.
	// Equal requests of a session reuse it for 30 seconds. A certificate for cancelling statements has the `user_name`
	// "cancel".
	AuditCertificate = "certificate"
	// AuditKeepActive means that a user kept a session active for a command. The message has the program's name, as the
	// client gives it.
	AuditKeepActive = "keep-active"
	// AuditStatement means that a database statement was running at the end of its connection, or its state
	// changed later. The reason is `may-run`, `not-visible`, `stopped` (by the agent), `ended` (in another way, so it
	// may have committed), `expired` (it may still run) or `cleared`. The message has the ID at the server.
	AuditStatement = "statement"
	// AuditOrder means that a deactivation, a security event, a provider's logout or a sign-out was carried out. The
	// record has the result in `kill` and `verdict`.
	AuditOrder = "order"
	// AuditProcesses means that a node ended what a session had started through SSH. With `processes.go_on`, the node
	// has left it running after a provider's revocation. The reason and the message are those of the order or the timeout.
	AuditProcesses = "processes"
	// AuditKeep means that root started or rescued a program with `curfew keep`, so that no order will end it. The message
	// has the program and its PID.
	AuditKeep  = "keep"
	AuditDrill = "drill" // an administrator has tested that kills and deadlines work
	// AuditGrant means that somebody got access for a time. The end of that time has no record of its own.
	AuditGrant = "grant"
	// AuditRevoke means that a grant was ended before its time; `verdict` has the result. Without that field, the grant
	// was never given, because its record came too late.
	AuditRevoke = "revoke"
	// AuditRequest means that policy allowed a web request only because of the grants in `grants`. The message has the
	// method and the path. Further requests by the same grants are summed up.
	AuditRequest = "request"
)

// AuditActions lists all actions.
func AuditActions() []string {
	return []string{AuditSignIn, AuditConnection, AuditClose, AuditRefusal, AuditEnd, AuditKill, AuditPolicy,
		AuditCluster, AuditGap, AuditLock, AuditUnlock, AuditCertificate, AuditKeepActive, AuditOrder, AuditStatement,
		AuditProcesses, AuditKeep, AuditDrill, AuditGrant, AuditRevoke, AuditRequest}
}

// AuditRecord is one entry of the audit trail: who did what, to whom, from where and why. It always has
// Time, Node and Action. The other fields are left out if they are empty.
type AuditRecord struct {
	Time   time.Time `json:"time"` // by the clock of the node
	Node   string    `json:"node"` // that wrote the record
	Action string    `json:"action"`
	// By says who caused it: `root@control`, `root` for a reload or a renewed certificate, `kill --local`, an
	// administrator as `EMAIL (SUBJECT)` or `SUBJECT`, an issuer, or a sender such as `webhook/NAME`.
	By      string         `json:"by,omitempty"`
	Subject string         `json:"subject,omitempty"` // the user
	Session session.ID     `json:"session,omitzero"`
	Service string         `json:"service,omitempty"`
	Source  netip.AddrPort `json:"source,omitzero"`  // of the client or administrator; the port is 0 for sign-ins
	Reason  string         `json:"reason,omitempty"` // a code; for a kill, the administrator's text
	// Message has details for people: do not parse it. The error of a refusal is cut at 256 bytes.
	Message string `json:"message,omitempty"`
	// Decision is the ID that the log of an external policy engine has.
	Decision string `json:"decision_id,omitempty"`
	// Kill is the result of a kill or another order. It is nil for other actions.
	Kill *AuditedKill `json:"kill,omitempty"`
	// Sessions takes the place of Session and the user's names in an end that a large order has given to several. It
	// has up to 25.
	//
	// It is a pointer, so that records can be compared. See Listed.
	Sessions *[]AuditedSession `json:"sessions,omitempty"`
	// Lock is the lock that was made or lifted. It is nil for other actions.
	Lock *AuditedLock `json:"lock,omitempty"`
	// Grant is the grant that was given or revoked. It is nil for other actions.
	Grant *Grant `json:"grant,omitempty"`
	// Services has up to 100 whose rules read that grant. For a kill, a lock or another order, it has those whose
	// connections have ended.
	//
	// It is a pointer, so that records can be compared.
	Services *[]string `json:"services,omitempty"`
	// ServicesAt says where those connections were, as SERVICE.NODE. It leaves out the services of connectors, and is
	// absent if the order has ended too many to tell.
	//
	// It is a pointer, so that records can be compared. Earlier releases wrote none.
	ServicesAt *[]string `json:"services_at,omitempty"`
	// ByAdmin says that the role kill has given or revoked that grant. It chooses the share of the trail.
	ByAdmin bool `json:"-"`
	// Verdict says whether an order has taken access away. It has up to three problems of each kind, without their
	// hints.
	//
	// Earlier releases wrote none: see Judged.
	Verdict *Verdict `json:"verdict,omitempty"`
	// StatementsCancelled and StatementsMayRun count the database statements that were running at the end of a session.
	StatementsCancelled int `json:"statements_cancelled,omitempty"`
	StatementsMayRun    int `json:"statements_may_run,omitempty"`

	// Issuer, UserName, UPN and Email are the provider and the other names of Subject. Each is cut at 512 bytes.
	Issuer   string `json:"issuer,omitempty"`
	UserName string `json:"user_name,omitempty"`
	UPN      string `json:"upn,omitempty"`
	Email    string `json:"email,omitempty"`
	// Repeats is set if the record sums up several connections or refusals.
	Repeats AuditedRepeats `json:"repeats,omitzero"`

	// Account is the server's account. For SSH it has all that the user could choose, with commas between them.
	Account string `json:"account,omitempty"`
	// UpstreamConnection is the ID of the connection in the logs of a MySQL server with accounts. Such connections are
	// never summed up.
	UpstreamConnection uint32 `json:"upstream_connection,omitempty"`

	// Processes is set for AuditProcesses, and in the first record of an order that has found processes.
	Processes *AuditedProcesses `json:"processes,omitempty"`
	// Drill is set for AuditDrill. It has up to 50 nodes; those that have passed are left out first.
	Drill *DrillResult `json:"drill,omitempty"`
	// Changes has old and new values of the configuration: those of Service, or else those outside of services. The
	// reason is `start`, `reload` or `upgrade`.
	//
	// It is a pointer, so that records can be compared.
	Changes *[]ConfigChange `json:"changes,omitempty"`

	// Groups has the groups of the user in a sign-in, as many as fit into 2 kB.
	//
	// It is a pointer, so that records can be compared.
	Groups *[]string `json:"groups,omitempty"`
	// GroupsLeftOut counts the groups that did not fit into the record.
	GroupsLeftOut int `json:"groups_left_out,omitempty"`

	// Grants names the grants that have allowed a connection or a request, each as in `prod (5x2xxwjfp2ba)`.
	//
	// It is a pointer, so that records can be compared.
	Grants *[]string `json:"grants,omitempty"`
}

// AuditedProcesses describes ended processes. In the record of an order, they are those of all nodes; otherwise those
// of one session on one node. Both records count the same processes, so do not add them up.
type AuditedProcesses struct {
	ProcessCounts
	// List has as many as fit into the record, about 10 to 25. Processes that still run come first, then one of each
	// person, and then one of each program.
	List []Process `json:"list,omitempty"`
	// Survivors has the first few elements of each list.
	Survivors Survivors `json:"survivors,omitzero"`
}

// AuditedRepeats sums up connections or refusals that have no record of their own. The other fields of the record
// describe the last of them.
type AuditedRepeats struct {
	Since time.Time `json:"since"` // when the first of them happened
	Count int       `json:"count"` // how often the record's action happened
	// Closed counts the connections that were closed meanwhile. BytesFromClient and BytesFromUpstream are their
	// payload.
	Closed            int    `json:"closed,omitempty"`
	BytesFromClient   uint64 `json:"bytes_from_client,omitempty"`
	BytesFromUpstream uint64 `json:"bytes_from_upstream,omitempty"`
	// Unbroken means that a connection was open all the time, so the sum hides no pause.
	Unbroken bool `json:"unbroken,omitempty"`
	// NoRoom means that connections were summed up because the trail was short of room.
	NoRoom bool `json:"no_room,omitempty"`
}

// MaxAuditRecords is the maximum number of records in an answer.
const MaxAuditRecords = 10_000

// AuditQuery selects records. Empty fields match all.
type AuditQuery struct {
	Since   time.Time `json:"since,omitzero"`
	Subject string    `json:"subject,omitempty"` // any name of the user, also in a kill
	By      string    `json:"by,omitempty"`      // part of the name
	Person  string    `json:"person,omitempty"`  // part of the name of the administrator or of a user, in lower case
	Action  string    `json:"action,omitempty"`
	Service string    `json:"service,omitempty"`
	Session string    `json:"session,omitempty"` // an ID, or the beginning of one
	// Limit is the maximum number of results, 10,000 at most. The newest ones are returned.
	Limit int    `json:"limit"`
	Node  string `json:"node,omitempty"`

	OwnService bool `json:"own_service,omitempty"` // the agent sets it, as in KillRequest
	// ServiceNode is the node of a service that is given as SERVICE.NODE. The agent sets it. Orders about that service
	// are recorded at the node that has taken them.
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

// AuditResult has the selected records of all nodes, oldest first.
type AuditResult struct {
	Records []AuditRecord `json:"records"`
	More    bool          `json:"more,omitempty"`         // older records match, too
	Silent  []string      `json:"silent_nodes,omitempty"` // they did not answer, so their records are missing
}

// AuditedKill says which sessions and connections a kill ended, and what was verified. Destroyed, Gone, Left and
// Verified are about all nodes. A record has at most 25 sessions and 25 connections, and stays below 8 kB unless the
// request is very long. So a large kill has several parts. Each repeats the totals: do not add them up.
//
// For records of earlier releases, see Totals.
type AuditedKill struct {
	Part        int                `json:"part"`     // counts from 1: a kill of many sessions has several records
	Selected    KillRequest        `json:"selected"` // the selectors of the request
	Sessions    []AuditedSession   `json:"sessions"`
	Connections []KilledConnection `json:"connections,omitempty"` // kill --local lists none
	Destroyed   int                `json:"destroyed"`
	Left        int                `json:"left"`
	Verified    bool               `json:"verified"` // as `verdict.over` of the record; false after --no-wait in a cluster
	Nodes       []KilledNode       `json:"nodes,omitempty"`
	Gone        int                `json:"gone,omitempty"`
	Silent      []string           `json:"silent_nodes,omitempty"` // they did not answer
	Ended       int                `json:"ended,omitempty"`        // the number of sessions in all parts

	// StatementsCancelled, StatementsMayRun and StatementsChecked are about the node of the record, as in KillResult.
	StatementsCancelled int  `json:"statements_cancelled"`
	StatementsMayRun    int  `json:"statements_may_run"`
	StatementsChecked   bool `json:"statements_checked"`

	Unseen *UnseenWork `json:"unseen,omitempty"` // only in the first part; nil if the kill names no such work
}

// AuditedSession names a session and its user.
type AuditedSession struct {
	ID      session.ID `json:"id"`
	Subject string     `json:"subject"`

	// Issuer, UserName, UPN and Email are the provider and the other names of Subject. Each is cut at 512 bytes.
	Issuer   string `json:"issuer,omitempty"`
	UserName string `json:"user_name,omitempty"`
	UPN      string `json:"upn,omitempty"`
	Email    string `json:"email,omitempty"`
}
