// SPDX-License-Identifier: Apache-2.0

package session

import (
	"slices"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
)

// A browser has no connection between two requests. So a session remembers the web applications that it has used.
// The list is not part of a record's hash, because older nodes drop it. A node can therefore lack a name, but the
// node that served the application has it, and a kill asks all nodes.

// maxApplications limits the names that a session takes from other nodes.
const maxApplications = 200

// NoteApplication records that a live session uses a web application, and tells other nodes.
func (t *Table) NoteApplication(id ID, name string) {
	t.mu.Lock()
	e := t.byID[id]
	if e == nil || e.ended != nil || !e.addApplications(name) {
		t.mu.Unlock()
		return
	}
	t.followed.session(id)
	s, r := t.sessionLocked(e), t.recordLocked(e)
	t.mu.Unlock()
	t.saveSoon(s)
	if t.cfg.Peers != nil { // it sends the whole record
		t.cfg.Peers.Validated(r)
	}
}

// addApplications reports whether one of the names is new.
func (e *entry) addApplications(names ...string) bool {
	if !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(e.Applications, name) }) {
		return false
	}
	facts := *e.Facts // other sessions may share them
	facts.Applications = sortedUnion(e.Applications, names)
	e.Facts = &facts
	return true
}

// adoptApplications adds the names in a record of another node. It reports whether one of them is new.
func (e *entry) adoptApplications(r *Record) bool {
	return len(r.Applications) <= maxApplications && e.addApplications(r.Applications...)
}

func sortedUnion(a, b []string) []string {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// hasUsed reports whether the session has used a web application. That of one node is noted as NAME.NODE.
func (e *entry) hasUsed(application string) bool {
	return slices.ContainsFunc(e.Applications, func(noted string) bool {
		return servicename.Matches(noted, application)
	})
}
