// SPDX-License-Identifier: Apache-2.0

package pki

import (
	"cmp"
	"slices"
	"time"
)

// Note is what an authority says about a former member. It has the form of a Removal, so that all releases store it and
// pass it on. Its Node is an ID that no key has, and its By is the ID of the former member.
type Note string

// Kinds of notes.
const (
	NoteMayServe Note = "may serve"
	NoteStopped  Note = "stopped" // overrules NoteMayServe
)

func (n Note) idFor(node string) string {
	return idOf([]byte("curfew-note-1\n" + string(n) + "\n" + node))
}

func (r Removal) is(n Note) bool { return IsID(r.By) && r.Node == n.idFor(r.By) }

// IsNote reports whether r is a Note, which removes nobody.
func (r Removal) IsNote() bool { return r.is(NoteMayServe) || r.is(NoteStopped) }

// AddNote is like Remove for a note about a node.
func (i *Identity) AddNote(n Note, id, name string) ([]byte, error) {
	return i.issue(n.about(id, name))
}

func (n Note) about(id, name string) Removal {
	return Removal{Node: n.idFor(id), Name: shorten(name), By: id}
}

// noteMayServe adds a note about each node to removals that are not in use yet.
func (r removals) noteMayServe(nodes []Removal, rootKey privateKey, now time.Time) error {
	for _, node := range nodes {
		note := NoteMayServe.about(node.Node, node.Name)
		if err := note.sign(rootKey, now); err != nil {
			return err
		}
		r.byNode[note.Node] = note
	}
	return nil
}

// NotesOf returns the notes about a node.
func (i *Identity) NotesOf(id string) (list []Removal) {
	for _, n := range []Note{NoteMayServe, NoteStopped} {
		if r, ok := i.Removal(n.idFor(id)); ok {
			list = append(list, r)
		}
	}
	return list
}

// MayServe returns Node, Name and At of the former members that may still serve, by name. The caller must not modify
// them.
func (i *Identity) MayServe() []Removal {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.removed.serving != nil {
		return i.removed.serving
	}

	list := []Removal{}
	for _, r := range i.removed.byNode {
		if !r.is(NoteMayServe) {
			continue
		}
		if _, stopped := i.removed.byNode[NoteStopped.idFor(r.By)]; !stopped {
			list = append(list, Removal{Node: r.By, Name: r.Name, At: r.At})
		}
	}

	slices.SortFunc(list, func(a, b Removal) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node)) })
	i.removed.serving = list
	return list
}
