// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// AuditSearch requests one page of search results, starting with the newest. The limit is the page size, which defaults
// to 1,000.
type AuditSearch struct {
	AuditQuery
	Until time.Time `json:"until,omitzero"` // the exclusive end of the period; if zero, the period is open-ended
	// Cursor is the `next` value from the previous page. Leave it empty for the first page, which has the newest
	// results.
	Cursor string `json:"cursor,omitempty"`
}

// SearchStatus says how to continue a search after this page, and what the results may be missing.
type SearchStatus struct {
	// More means that older results also match; to get them, send the request again with Next as the cursor. A page can
	// be shorter than the limit even if more results follow.
	More    bool           `json:"more,omitempty"`
	Next    string         `json:"next,omitempty"`         // the cursor for the next page
	Silent  []string       `json:"silent_nodes,omitempty"` // unreachable nodes, whose results are missing
	Notices []SearchNotice `json:"notices,omitempty"`      // collect these from all pages
}

// Values of SearchNotice.Kind.
const (
	NoticeSilent         = "node-silent"     // a node didn't respond
	NoticeOrdersMissing  = "orders-missing"  // a node didn't respond, but the search is for another host's service
	NoticeOutdated       = "node-outdated"   // a node's release is too old to return complete results
	NoticeRemoved        = "node-removed"    // a node left the cluster, taking its audit log with it
	NoticeGap            = "gap"             // an audit log lost records
	NoticeBeforeTrail    = "before-trail"    // the period starts before the oldest record in an audit log
	NoticeUnknownService = "unknown-service" // no node has the service or any record of it
	NoticeInterrupted    = "interrupted"     // a node lost the search's state between two pages
	NoticeIndexing       = "node-indexing"   // a node just started and is still reading its audit log
	NoticeUnknownPerson  = "unknown-person"  // no node has a record of a user with this name
	NoticeNamesake       = "namesake"        // another user had the same name and was left out
	NoticeRestored       = "restored"        // restoring a backup may have lost records
	NoticeSummed         = "summed"          // some connections were only logged in aggregate, without their pauses
	NoticeNoService      = "no-service"      // the search names a service, but records of this action don't have one
)

// SearchNotice describes something that the search results may be missing.
type SearchNotice struct {
	Kind string `json:"kind"`
	Node string `json:"node,omitempty"`
	Text string `json:"text"` // human-readable
	Hint string `json:"hint,omitempty"`
	// Incomplete means that a node has results that this search couldn't retrieve. A later search may return them.
	Incomplete bool `json:"incomplete,omitempty"`
}

// AuditPage contains records from all nodes, oldest first.
type AuditPage struct {
	Records []AuditRecord `json:"records"`
	SearchStatus
}

// AccessPage contains accesses from all nodes, ordered by start time.
type AccessPage struct {
	Accesses []AuditedAccess `json:"accesses"`
	SearchStatus
}

// Values of AuditedAccess.Ended. It can also be the reason from a `close` record.
const (
	AccessOpen       = "open"    // a connection is still open
	AccessClosed     = "closed"  // closed by the client or the upstream; an aggregate record doesn't say which
	AccessEndUnknown = "unknown" // the audit log doesn't show when the access ended
)

// AuditedAccess is a period during which one session had connections to a service on one node, from one address, with
// one account, and under the same grants. It continues if a new sign-in takes over the connections.
type AuditedAccess struct {
	Node     string     `json:"node"`
	Subject  string     `json:"subject"`
	Issuer   string     `json:"issuer,omitempty"`
	UserName string     `json:"user_name,omitempty"`
	UPN      string     `json:"upn,omitempty"`
	Email    string     `json:"email,omitempty"`
	Session  session.ID `json:"session,omitzero"` // the session in which the access started
	Service  string     `json:"service"`
	Account  string     `json:"account,omitempty"`
	Source   netip.Addr `json:"source,omitzero"`

	From time.Time `json:"from"`
	// FromUnknown means that the opening of a connection is missing from the audit log, so the access may have started
	// earlier.
	FromUnknown bool `json:"from_unknown,omitempty"`
	// To is when the last connection closed. It is zero for AccessOpen and AccessEndUnknown.
	To    time.Time `json:"to,omitzero"`
	Ended string    `json:"ended"`
	// For AccessEndUnknown, the access ended between LastSeen and EndedBy. EndedBy is zero if no record gives an upper
	// bound. Otherwise, Limit says what happened at that time: "crash", "restore", or the reason the session ended.
	LastSeen time.Time `json:"last_seen,omitzero"`
	EndedBy  time.Time `json:"ended_by,omitzero"`
	Limit    string    `json:"limited_by,omitempty"`

	Connections int `json:"connections"`
	// Summed means that some connections don't have their own records, so the access may have included pauses.
	Summed bool `json:"summed,omitempty"`

	// Grants lists the grants that allowed the connections or some of their web requests.
	//
	// It is a pointer, so that accesses can be compared.
	Grants *[]string `json:"grants,omitempty"`

	// LastSession is the session in which the access ended, if a later sign-in took over the connections of Session.
	LastSession session.ID `json:"last_session,omitzero"`
}

// User returns the names of the user. Records of older agents have only the subject.
func (a *AuditedAccess) User() session.Identity {
	return session.Identity{Issuer: a.Issuer, Subject: a.Subject, UserName: a.UserName, UPN: a.UPN, Email: a.Email}
}
