// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Lock keeps a user or group out by terminating their sessions and refusing new ones.
type Lock struct {
	ID      string `json:"id"`
	Subject string `json:"subject,omitempty"` // the name that the administrator entered
	Group   string `json:"group,omitempty"`
	// Users are locked out under any name. They either had the name in Subject or owned a selected session.
	Users   []LockedUser `json:"users,omitempty"`
	By      string       `json:"by"`
	Reason  string       `json:"reason,omitempty"`
	Created time.Time    `json:"created"`
	Expires time.Time    `json:"expires,omitzero"` // if zero, the lock lasts until it's lifted
}

// LockedUser is a user who is locked out. UserName and Email are the latest values that the agent has seen.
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
	return "no one yet" // the rest of the lock has not reached this node
}

// Label returns the name that lists show for the user.
func (u LockedUser) Label() string { return cmp.Or(u.UserName, u.Email, u.Subject) }

// LockRequest creates a lock. Exactly one of Subject and Group must be set. The response is a KillResult that includes
// the lock.
type LockRequest struct {
	Subject string  `json:"subject,omitempty"` // any of the user's names
	Group   string  `json:"group,omitempty"`
	For     Seconds `json:"for_seconds,omitzero"` // if zero, the lock lasts until it's lifted
	Reason  string  `json:"reason"`
	Timeout Seconds `json:"timeout_seconds,omitzero"` // as in KillRequest
}

// Kill returns the kill that makes the lock.
func (r LockRequest) Kill() KillRequest {
	return KillRequest{Subject: r.Subject, Group: r.Group, Reason: r.Reason, Timeout: r.Timeout, Lock: true, LockFor: r.For}
}

// UnlockRequest lifts the matching locks that the node has. Exactly one of `id`, Subject, and Group must be set.
type UnlockRequest struct {
	ID      string  `json:"id,omitempty"`
	Subject string  `json:"subject,omitempty"`
	Group   string  `json:"group,omitempty"`
	Reason  string  `json:"reason,omitempty"`
	Timeout Seconds `json:"timeout_seconds,omitzero"` // as in KillRequest
}

// UnlockResult is the response to an UnlockRequest.
type UnlockResult struct {
	Lifted []Lock `json:"lifted"`
	// Remaining are the locks that may still keep one of the users out: other locks on the same users, and group locks.
	Remaining []Lock `json:"remaining,omitempty"`
	// Nodes shows which nodes stored the unlock. The others keep the locks until they receive it.
	Nodes      []KilledNode `json:"nodes,omitempty"`
	Unrecorded string       `json:"unrecorded,omitempty"` // as in KillResult
	// Verdict says whether all nodes lifted the locks.
	Verdict *Verdict `json:"verdict,omitempty"`
}

// Values of ComeBack.Why.
const (
	ComeBackUnchecked   = "no-auth-time" // the provider doesn't report when it authenticates the user
	ComeBackNotRequired = "not-required" // sessions.reauthenticate doesn't include kill
	ComeBackMachine     = "machine"      // a new token is enough
	ComeBackSecret      = "secret"       // the program's token_file still works
)

// MaxListed limits KillResult.ComeBack and KillResult.Spared.
const MaxListed = 100

// ComeBack is a user whose session was killed, but who can start a new one without a password. A lock prevents this.
type ComeBack struct {
	Name    string `json:"name"` // the display name
	Subject string `json:"subject"`
	Why     string `json:"why"`
	// Session is one of the user's sessions. It's set if Subject also matches a user from another provider.
	Session session.ID `json:"session,omitzero"`
}

func (c ComeBack) String() string {
	switch c.Why {
	case ComeBackUnchecked:
		return c.Name +
			" can sign in again without a password, because the provider doesn't report when it authenticates users"
	case ComeBackNotRequired:
		return c.Name + " can sign in again without a password, because sessions.reauthenticate doesn't include kill"
	case ComeBackMachine:
		return c.Name + " can sign in again with a new token"
	case ComeBackSecret:
		return c.Name + " can still use the API, because a kill doesn't revoke its secret"
	}
	return c.Name + " can sign in again"
}

// SparedUser is a user that a name no longer matches, because it's now another user's name or subject.
type SparedUser struct {
	Name    string `json:"name"` // the display name
	Subject string `json:"subject"`
}

// CreatedSession is a live session that an administrator created.
type CreatedSession struct {
	ID      session.ID `json:"id"`
	Subject string     `json:"subject"`
	Creator string     `json:"creator"` // the display name
}

// AuditedLock is a lock in the audit log, with up to 25 of its users.
type AuditedLock struct {
	Lock
	// Unconfirmed lists the nodes that didn't respond or are too old to support locks.
	Unconfirmed []string `json:"unconfirmed_nodes,omitempty"`
	// Passed lists the stopped nodes, which will receive the change before they start serving again.
	Passed []string `json:"passed_nodes,omitempty"`
}
