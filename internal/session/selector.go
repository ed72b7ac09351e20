// SPDX-License-Identifier: Apache-2.0

package session

import "github.com/curfew-proxy/curfew/internal/service/servicename"

// Selector selects sessions. All fields that are set must match. The zero Selector matches nothing.
type Selector struct {
	All     bool   // every session
	ID      string // the ID as text, or its beginning; among live sessions, also an ID from before an extension
	Subject string // a name of the user: see Table.Resolve
	Issuer  string // with Subject: only the user who has this issuer and exactly this subject
	Group   string // a group of the user
	Service string // a service to which the session has a live connection, or a web application that it has used
	// Where is a further condition, or nil. It must not call back into the table.
	Where func(Session, []*Connection) bool
}

// IsZero reports whether no criterion is set.
func (s Selector) IsZero() bool {
	return !s.All && s.ID == "" && s.Subject == "" && s.Group == "" && s.Service == "" && s.Where == nil
}

// resolvedSelector is a Selector with the people whom its Subject means.
type resolvedSelector struct {
	Selector
	people map[*person]bool
}

func (t *Table) resolveSelector(s Selector) resolvedSelector {
	resolved := resolvedSelector{s, map[*person]bool{}}
	if s.Subject != "" {
		t.mu.Lock()
		defer t.mu.Unlock()
		meant, _ := t.resolveLocked(s.target())
		for _, p := range meant {
			resolved.people[p] = true
		}
	}
	return resolved
}

// matches reports whether an entry matches all criteria but ID and Where. The table's lock is held.
func (s *resolvedSelector) matches(e *entry) bool {
	if e.identity == nil { // a tombstone
		return s.Subject == "" && s.Group == "" && s.Service == ""
	}
	return (s.Subject == "" || s.people[e.identity.person]) &&
		(s.Group == "" || e.identity.HasGroupNamed(s.Group)) &&
		(s.Service == "" || e.hasConnection(s.Service) || e.hasUsed(s.Service))
}

// target returns the users whom Subject, Issuer and Group select.
func (s Selector) target() target {
	if s.Issuer != "" && s.Subject != "" {
		return target{issuer: s.Issuer, subject: s.Subject, group: s.Group}
	}
	return target{name: s.Subject, group: s.Group}
}

func (e *entry) hasConnection(service string) bool {
	for c := range e.conns {
		if servicename.Matches(c.Service, service) {
			return true
		}
	}
	return false
}
