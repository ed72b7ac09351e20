// SPDX-License-Identifier: Apache-2.0

package api

import (
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/session"
)

// User returns the names of the user whom the record is about. Records of older agents have only the subject.
func (r *AuditRecord) User() session.Identity {
	return session.Identity{Issuer: r.Issuer, Subject: r.Subject, UserName: r.UserName, UPN: r.UPN, Email: r.Email}
}

// User returns the names of the session's user. Records of older agents have only the subject.
func (s AuditedSession) User() session.Identity {
	return session.Identity{Issuer: s.Issuer, Subject: s.Subject, UserName: s.UserName, UPN: s.UPN, Email: s.Email}
}

// User returns the names of the user whom the event is about.
func (e *Event) User() session.Identity {
	return session.Identity{Issuer: e.Issuer, Subject: e.Subject, UserName: e.UserName, Email: e.Email}
}

// Listed returns the sessions of a kill, or those that share the record of an end.
func (r *AuditRecord) Listed() []AuditedSession {
	switch {
	case r.Kill != nil:
		return r.Kill.Sessions
	case r.Sessions != nil:
		return *r.Sessions
	}
	return nil
}

// HasUser reports whether a record is about a user for whom match is true.
func (r *AuditRecord) HasUser(match func(session.Identity) bool) bool {
	if match(r.User()) || slices.ContainsFunc(r.Listed(), func(s AuditedSession) bool { return match(s.User()) }) {
		return true
	}
	ownsProcess := func(p Process) bool {
		return match(session.Identity{Issuer: p.Issuer, Subject: p.Subject, UserName: p.User})
	}
	if r.Processes != nil && slices.ContainsFunc(r.Processes.List, ownsProcess) {
		return true
	}
	// The name that an administrator has typed can be of any kind, so its letter case does not count.
	if r.Lock != nil {
		return match(session.Identity{UserName: r.Lock.Subject}) || slices.ContainsFunc(r.Lock.Users, func(u LockedUser) bool {
			return match(session.Identity{Subject: u.Subject, UserName: u.UserName, Email: u.Email})
		})
	}
	return r.Kill != nil && match(session.Identity{UserName: r.Kill.Selected.Subject})
}

// hasSession reports whether a record is about a session whose ID begins with prefix.
func (r *AuditRecord) hasSession(prefix string) bool {
	match := func(s AuditedSession) bool { return strings.HasPrefix(s.ID.String(), prefix) }
	hasStarted := func(p Process) bool { return match(AuditedSession{ID: p.Session}) }
	if r.Processes != nil && slices.ContainsFunc(r.Processes.List, hasStarted) {
		return true
	}
	return match(AuditedSession{ID: r.Session}) || slices.ContainsFunc(r.Listed(), match)
}

func (q *AuditQuery) isSubject(user session.Identity) bool { return user.HasName(q.Subject) }

func (q *AuditQuery) isPerson(user session.Identity) bool {
	return user.HasName(q.Person) ||
		slices.ContainsFunc([]string{user.Subject, user.UserName, user.UPN, user.Email}, q.inName)
}

func (q *AuditQuery) inName(name string) bool {
	return strings.Contains(strings.ToLower(name), q.Person)
}
