// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Lock keeps a user or a group out: it ends their sessions, and refuses new ones.
type Lock struct {
	ID      string `json:"id"`
	Subject string `json:"subject,omitempty"` // the name that the administrator gave
	Group   string `json:"group,omitempty"`
	// Users are locked out under any name. They have had the name Subject, or one of their sessions was selected.
	Users   []LockedUser `json:"users,omitempty"`
	By      string       `json:"by"`
	Reason  string       `json:"reason,omitempty"`
	Created time.Time    `json:"created"`
	Expires time.Time    `json:"expires,omitzero"` // zero: when it is lifted
}

// LockedUser is a user whom a lock keeps out. UserName and Email are the last ones that the agent has seen.
type LockedUser struct {
	Issuer   string `json:"issuer"`
	Subject  string `json:"subject"`
	UserName string `json:"user_name,omitempty"`
	Email    string `json:"email,omitempty"`
}

// Target says for people whom a lock keeps out.
func (l *Lock) Target() string {
	switch {
	case l.Group != "":
		return "group " + l.Group
	case l.Subject != "":
		return l.Subject
	case len(l.Users) > 0:
		return l.Users[0].Label()
	}
	return "nobody yet" // the rest of the lock has not reached this node
}

// Label returns the name that lists show for the user.
func (u LockedUser) Label() string { return cmp.Or(u.UserName, u.Email, u.Subject) }

// LockRequest makes a lock. Exactly one of Subject and Group is set. The answer is a KillResult with the lock.
type LockRequest struct {
	Subject string  `json:"subject,omitempty"` // any name of the user
	Group   string  `json:"group,omitempty"`
	For     Seconds `json:"for_seconds,omitzero"` // zero: until it is lifted
	Reason  string  `json:"reason"`
	Timeout Seconds `json:"timeout_seconds,omitzero"` // as in KillRequest
}

// Kill returns the kill that makes the lock.
func (r LockRequest) Kill() KillRequest {
	return KillRequest{Subject: r.Subject, Group: r.Group, Reason: r.Reason, Timeout: r.Timeout, Lock: true, LockFor: r.For}
}

// UnlockRequest lifts the matching locks that the node knows. Exactly one of `id`, Subject and Group is set.
type UnlockRequest struct {
	ID      string  `json:"id,omitempty"`
	Subject string  `json:"subject,omitempty"`
	Group   string  `json:"group,omitempty"`
	Reason  string  `json:"reason,omitempty"`
	Timeout Seconds `json:"timeout_seconds,omitzero"` // as in KillRequest
}

// UnlockResult is the answer to an UnlockRequest.
type UnlockResult struct {
	Lifted []Lock `json:"lifted"`
	// Remaining are the locks that may still keep one of the users out: those on the same users, and those on groups.
	Remaining []Lock `json:"remaining,omitempty"`
	// Nodes says which nodes of the cluster have stored this. The others keep the locks until they learn of it.
	Nodes      []KilledNode `json:"nodes,omitempty"`
	Unrecorded string       `json:"unrecorded,omitempty"` // as in KillResult
	// Verdict says whether all nodes have lifted the locks.
	Verdict *Verdict `json:"verdict,omitempty"`
}

// Values of ComeBack.Why.
const (
	ComeBackUnchecked   = "no-auth-time" // the provider does not report when it authenticates the user
	ComeBackNotRequired = "not-required" // sessions.reauthenticate does not have kill
	ComeBackMachine     = "machine"      // a new token is enough
	ComeBackSecret      = "secret"       // the program's token_file still works
)

// MaxListed limits KillResult.ComeBack and KillResult.Spared.
const MaxListed = 100

// ComeBack names a user of a killed session who can get a new one without a password. A lock prevents that.
type ComeBack struct {
	Name    string `json:"name"` // as lists show it
	Subject string `json:"subject"`
	Why     string `json:"why"`
	// Session is a session of the user, if Subject also means a user of another provider.
	Session session.ID `json:"session,omitzero"`
}

func (c ComeBack) String() string {
	switch c.Why {
	case ComeBackUnchecked:
		return c.Name + " can come back without a password: the provider does not say when it authenticates users"
	case ComeBackNotRequired:
		return c.Name + " can come back without a password: sessions.reauthenticate does not have kill"
	case ComeBackMachine:
		return c.Name + " can come back with a new token"
	case ComeBackSecret:
		return c.Name + " can still use the API, because a kill doesn't revoke its secret"
	}
	return c.Name + " can come back"
}

// SparedUser is a user whom a name does not mean, because another user has it now or as the subject.
type SparedUser struct {
	Name    string `json:"name"` // as lists show it
	Subject string `json:"subject"`
}

// CreatedSession is a live session that an administrator has created.
type CreatedSession struct {
	ID      session.ID `json:"id"`
	Subject string     `json:"subject"`
	Creator string     `json:"creator"` // as lists show the name
}

// AuditedLock is a lock in the audit trail, with up to 25 of its users.
type AuditedLock struct {
	Lock
	// Unconfirmed has the nodes that did not answer, or are too old to know locks.
	Unconfirmed []string `json:"unconfirmed_nodes,omitempty"`
	// Passed names the stopped nodes, which learn of the change before they serve again.
	Passed []string `json:"passed_nodes,omitempty"`
}
