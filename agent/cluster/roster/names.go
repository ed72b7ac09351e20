// SPDX-License-Identifier: Apache-2.0

package roster

import (
	"cmp"
	"maps"
	"slices"

	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// NameOf returns the name of any node, also of a removed one. For an unknown node, it returns the short ID.
func (r *Roster) NameOf(id ID) string {
	if id == r.cfg.Self {
		return r.cfg.Name
	}

	r.mu.Lock()
	name := r.names[id]
	r.mu.Unlock()
	if name != "" {
		return name
	}

	removal, _ := r.removalOf(id)
	return cmp.Or(removal.Name, id.Short())
}

// Label returns the name of a member for a text, with its short ID if another member has that name too.
func (r *Roster) Label(m Member) string {
	namesakes := r.Select(func(other Member) bool { return other.Name == m.Name && other.ID != m.ID })
	identify := func(m Member) (name, id string) { return m.Name, string(m.ID) }
	return listing.NodeLabels(append([]Member{m}, namesakes...), identify)[0]
}

// FormerNote returns what follows the name of a removed node in a text, so that nobody switches off the wrong host. It
// is empty unless a member has that name too.
func (r *Roster) FormerNote(name string) string {
	isNamesake := func(m Member) bool { return m.Name == name && !r.IsRemoved(m.ID) }
	if !slices.ContainsFunc(r.All(), isNamesake) {
		return ""
	}
	return " (an earlier node, not the current one)"
}

// SetName notes the name of a node. It ignores an empty one.
func (r *Roster) SetName(id ID, name string) {
	if name == "" {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.names[id] = name
}

// LearnNames notes the names in the members' Meta. Call it when the members have changed.
func (r *Roster) LearnNames() {
	for _, m := range r.All() {
		r.SetName(m.ID, m.Meta().Name)
	}
}

// TidyNames forgets the names of nodes that are no members, such as one that has joined and never came.
func (r *Roster) TidyNames() {
	members := IDs(r.All())

	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.names, func(id ID, _ string) bool { return !slices.Contains(members, string(id)) })
}
