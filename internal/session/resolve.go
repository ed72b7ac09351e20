// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"iter"
	"slices"
)

// This file says whom a name means. At each issuer, that is the first of these who exist:
//
//  1. the person with that subject;
//  2. the people who have the name now;
//  3. the people who have had it.
//
// A person has a name until the provider reports another of the same kind. So a sign-in without names changes nothing.
// Spaces around a name don't count, unless a target asks for an exact subject.

type nameKind uint8

const (
	userName nameKind = iota
	principalName
	emailAddress
	nameKinds
)

func (i *Identity) namesByKind() [nameKinds]string { return [...]string{i.UserName, i.UPN, i.Email} }

// tenure says whether a person has a name.
type tenure uint8

const (
	notHeld tenure = iota
	heldNow
	heldEarlier
)

// knownName is a name that a person has, or had.
type knownName struct {
	text       string
	seen       int64 // when the provider last reported it, in nanoseconds since 1970
	references int32
	kind       nameKind
	tenure     tenure // under which population.byName has the person
}

type nameKey struct {
	folded string
	kind   nameKind
	tenure tenure
}

// countNamesLocked adds n references to the names of i, and updates the index.
func (t *Table) countNamesLocked(p *person, i *Identity, seen int64, n int32) {
	for kind, text := range i.namesByKind() {
		if text == "" {
			continue
		}
		at := slices.IndexFunc(p.names, func(k knownName) bool { return k.kind == nameKind(kind) && k.text == text })
		if at < 0 {
			at = len(p.names)
			p.names = append(p.names, knownName{text: text, kind: nameKind(kind), seen: seen})
		}
		p.names[at].references += n
		p.names[at].seen = max(p.names[at].seen, seen)
	}
	slices.SortFunc(p.names, func(a, b knownName) int {
		return cmp.Or(cmp.Compare(b.seen, a.seen), cmp.Compare(a.text, b.text))
	})
	var taken [nameKinds]bool
	for at := range p.names {
		switch name := &p.names[at]; {
		case name.references == 0:
			t.indexLocked(p, name, notHeld)
		case taken[name.kind]:
			t.indexLocked(p, name, heldEarlier)
		default:
			t.indexLocked(p, name, heldNow)
			taken[name.kind] = true
		}
	}
	p.names = slices.DeleteFunc(p.names, func(k knownName) bool { return k.references == 0 })
}

// indexLocked changes the tenure of a name.
func (t *Table) indexLocked(p *person, name *knownName, to tenure) {
	if name.tenure == to {
		return
	}
	index, key := p.issuer.byName, nameKey{IndexName(name.text), name.kind, name.tenure}
	if at := slices.Index(index[key], p); at >= 0 {
		index[key] = slices.Delete(index[key], at, at+1)
	}
	if len(index[key]) == 0 {
		delete(index, key)
	}
	if name.tenure == heldNow {
		p.issuer.countDomain(key.folded, -1)
	} else if to == heldNow {
		p.issuer.countDomain(key.folded, 1)
	}
	name.tenure, key.tenure = to, to
	if to != notHeld {
		index[key] = append(index[key], p)
	}
	t.renamedLocked(p)
	for _, former := range p.issuer.holders(name.text, userName, heldEarlier) { // the name may mean them, or no longer
		t.renamedLocked(former)
	}
}

// holders returns the people with a name of the kind first, or of a later kind. It can return one twice.
func (people *population) holders(name string, first nameKind, held tenure) (list []*person) {
	for key := (nameKey{IndexName(name), first, held}); key.kind < nameKinds; key.kind++ {
		list = append(list, people.byName[key]...)
	}
	return list
}

// candidates returns the people whom the subject, the name or the address of a target can mean, by their rank.
func (people *population) candidates(to *target) (ranks [3][]*person) {
	if p := people.bySubject[cmp.Or(to.subject, TrimName(to.name))]; p != nil {
		ranks[0] = []*person{p}
	}
	if to.subject == "" {
		ranks[0] = append(ranks[0], people.padded[TrimName(to.name)]...)
	}
	name, first := to.name, userName
	if name == "" {
		name, first = to.email, emailAddress
	}
	if to.subject == "" {
		ranks[1], ranks[2] = people.holders(name, first, heldNow), people.holders(name, first, heldEarlier)
	}
	return ranks
}

// namesPeople reports whether resolveLocked can find all people of a target.
func (to *target) namesPeople() bool { return to.subject != "" || to.name != "" || to.email != "" }

// resolveLocked returns the people whom a target means, and the others who have or had its name.
func (t *Table) resolveLocked(to target) (meant, others []*person) {
	found := map[*person]bool{}
	for issuer, people := range t.people {
		if to.issuer != "" && to.issuer != issuer {
			continue
		}
		list := &meant
		for _, rank := range people.candidates(&to) {
			for _, p := range rank {
				if !found[p] {
					found[p], *list = true, append(*list, p)
				}
			}
			if len(rank) > 0 {
				list = &others
			}
		}
	}
	return meant, others
}

// Resolve returns the known people whom the Issuer, Subject, Name and Email of a Match mean, with their present names.
//
// spared has the other people who have had the name, and may still have it in their sessions: see Except.
// Those with live sessions come first.
func (t *Table) Resolve(who Match) (list, spared []Identity) {
	t.mu.Lock()
	defer t.mu.Unlock()
	conditions := slices.DeleteFunc([]target{{subject: who.Subject}, {name: who.Name}, {email: who.Email}},
		func(to target) bool { return !to.namesPeople() })
	met := map[*person]int{}
	for _, to := range conditions {
		to.issuer = who.Issuer
		meant, others := t.resolveLocked(to)
		for _, p := range others {
			spared = append(spared, p.identity())
		}
		for _, p := range meant {
			met[p]++
			if met[p] == len(conditions) {
				list = append(list, p.identity())
			}
		}
	}
	slices.SortFunc(list, comparePeople)
	live := func(i Identity) int32 { return t.personLocked(i.Issuer, i.Subject).live }
	slices.SortFunc(spared, func(a, b Identity) int { return cmp.Or(cmp.Compare(live(b), live(a)), comparePeople(a, b)) })
	return list, spared
}

func comparePeople(a, b Identity) int {
	return cmp.Or(cmp.Compare(a.Issuer, b.Issuer), cmp.Compare(a.Subject, b.Subject))
}

// Aliases returns what selects a session besides its ID and its subject: the names that mean its user, and up to limit
// IDs of the sessions that it has extended. The newest come first.
func (t *Table) Aliases(id ID, limit int) (names []string, earlier []ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.byID[id]
	if e == nil || e.identity == nil {
		return nil, nil
	}
	p := e.identity.person
	for _, n := range p.names {
		if p.issuer.bySubject[n.text] != nil && n.text != p.subject {
			continue
		}
		if n.tenure == heldNow || len(p.issuer.holders(n.text, userName, heldNow)) == 0 {
			names = append(names, n.text)
		}
	}
	return names, t.predecessorsLocked(e.Supersedes, limit)
}

// candidatesLocked yields the sessions of all people who have or had the subject, the name or the address of a target.
func (t *Table) candidatesLocked(to target) iter.Seq[*entry] {
	meant, others := t.resolveLocked(to)
	return entriesOf(append(meant, others...)...)
}
