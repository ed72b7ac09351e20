// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// AuditSearch asks for one page of a search. The first page has the newest results. Its limit is the size of a page:
// 1,000 by default.
type AuditSearch struct {
	AuditQuery
	Until time.Time `json:"until,omitzero"` // the first instant after the period; zero: the period has no end
	// Cursor is `next` of the previous page. It is empty for the first page, which has the newest results.
	Cursor string `json:"cursor,omitempty"`
}

// SearchStatus says how a search goes on after a page, and what it cannot know.
type SearchStatus struct {
	// More means that older results match too, so repeat the request with Next as its cursor. A page can be shorter
	// than the limit even if more follow.
	More    bool           `json:"more,omitempty"`
	Next    string         `json:"next,omitempty"`         // the cursor for them
	Silent  []string       `json:"silent_nodes,omitempty"` // they did not answer, so their results are missing
	Notices []SearchNotice `json:"notices,omitempty"`      // collect those of all pages
}

// Values of SearchNotice.Kind.
const (
	NoticeSilent         = "node-silent"     // a member did not answer
	NoticeOrdersMissing  = "orders-missing"  // a member did not answer, but the search is for another host's service
	NoticeOutdated       = "node-outdated"   // a member's release is too old to tell all
	NoticeRemoved        = "node-removed"    // a node has left the cluster with its trail
	NoticeGap            = "gap"             // a trail has lost records
	NoticeBeforeTrail    = "before-trail"    // the period begins before the oldest record of a trail
	NoticeUnknownService = "unknown-service" // no node has the service, or has a record of it
	NoticeInterrupted    = "interrupted"     // a node has forgotten the search between two pages
	NoticeIndexing       = "node-indexing"   // a node has started, and has not read its whole trail yet
	NoticeUnknownPerson  = "unknown-person"  // no node knows a user with the name
	NoticeNamesake       = "namesake"        // another user has had the same name, and is left out
	NoticeRestored       = "restored"        // a restore from a backup may have lost records
	NoticeSummed         = "summed"          // a trail has only sums of some connections, without their pauses
	NoticeNoService      = "no-service"      // the search has a service, but the records of its action name none
)

// SearchNotice is something that a search cannot know.
type SearchNotice struct {
	Kind string `json:"kind"`
	Node string `json:"node,omitempty"`
	Text string `json:"text"` // for people
	Hint string `json:"hint,omitempty"`
	// Incomplete means that a member has results which the search did not get. A later search may get them.
	Incomplete bool `json:"incomplete,omitempty"`
}

// AuditPage has records of all nodes, oldest first.
type AuditPage struct {
	Records []AuditRecord `json:"records"`
	SearchStatus
}

// AccessPage has accesses at all nodes, in the order in which they began.
type AccessPage struct {
	Accesses []AuditedAccess `json:"accesses"`
	SearchStatus
}

// Values of AuditedAccess.Ended. It can also be the reason of a close record.
const (
	AccessOpen       = "open"    // a connection is still open
	AccessClosed     = "closed"  // by the client or the upstream; a sum does not say by which
	AccessEndUnknown = "unknown" // the trail has no record of the end
)

// AuditedAccess is a time in which one session had connections to a service: at one node, from one address, under
// one account, and by the same grants. It goes on if a new sign-in takes over the connections.
type AuditedAccess struct {
	Node     string     `json:"node"`
	Subject  string     `json:"subject"`
	Issuer   string     `json:"issuer,omitempty"`
	UserName string     `json:"user_name,omitempty"`
	UPN      string     `json:"upn,omitempty"`
	Email    string     `json:"email,omitempty"`
	Session  session.ID `json:"session,omitzero"` // in which it began
	Service  string     `json:"service"`
	Account  string     `json:"account,omitempty"`
	Source   netip.Addr `json:"source,omitzero"`

	From time.Time `json:"from"`
	// FromUnknown means that the trail lacks the opening of a connection, so the access may have begun earlier.
	FromUnknown bool `json:"from_unknown,omitempty"`
	// To is when the last connection was closed. It is zero for AccessOpen and AccessEndUnknown.
	To    time.Time `json:"to,omitzero"`
	Ended string    `json:"ended"`
	// For AccessEndUnknown, the end lies between LastSeen and EndedBy. EndedBy is zero if no record limits it. Otherwise
	// Limit says what happened then: "crash", "restore", or the reason for the end of the session.
	LastSeen time.Time `json:"last_seen,omitzero"`
	EndedBy  time.Time `json:"ended_by,omitzero"`
	Limit    string    `json:"limited_by,omitempty"`

	Connections int `json:"connections"`
	// Summed means that some connections have no records of their own, so the access can have had pauses.
	Summed bool `json:"summed,omitempty"`

	// Grants names the grants that have allowed the connections, or some of their web requests.
	//
	// It is a pointer, so that accesses can be compared.
	Grants *[]string `json:"grants,omitempty"`

	// LastSession is the session in which it ended, if a later sign-in had taken over the connections of Session.
	LastSession session.ID `json:"last_session,omitzero"`
}

// User returns the names of the user. Records of older agents have only the subject.
func (a *AuditedAccess) User() session.Identity {
	return session.Identity{Issuer: a.Issuer, Subject: a.Subject, UserName: a.UserName, UPN: a.UPN, Email: a.Email}
}
