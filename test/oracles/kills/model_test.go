// SPDX-License-Identifier: Apache-2.0

package kills

import "slices"

// The model says who must have access. It follows docs/guides/kills.md, and imports nothing of the product.

// claims is what the provider says about a person, besides the subject.
type claims struct {
	address string // empty: a sign-in without names
	member  bool   // of the group
}

type person struct {
	subject string
	machine bool
	claims  // at the provider, now

	addresses    []string // that Curfew has seen, the newest last
	needsProof   bool     // an authentication or a token from before the episode no longer counts
	everRenamed  bool
	deactivation *lock
	grants       []string // the IDs of those in force
}

// login is a session with all its extensions.
type login struct {
	person *person
	claims
	ids    []string // the newest last
	strong bool     // it has a second factor
	ended  bool
	node   int  // where it has last authenticated
	lost   bool // that node has lost its tokens, so nobody asks the provider about it
}

func (l *login) id() string { return l.ids[len(l.ids)-1] }

// selection is whom an order means.
type selection struct {
	login   *login
	people  []*person
	address string    // for people whom Curfew does not know by it yet
	spared  []*person // whose logins can still have the address
	group   bool
}

func (s selection) covers(p *person, c claims) bool {
	byAddress := s.address != "" && s.address == c.address && !slices.Contains(s.spared, p)
	return slices.Contains(s.people, p) || byAddress || s.group && c.member
}

type lock struct {
	selection
	id string
}

type model struct {
	people []*person
	logins []*login
	locks  []*lock
	orders []selection // past kills and locks
}

// byAddress selects those who have an address now or, if nobody has, those who had it.
func (m *model) byAddress(address string) selection {
	var now, earlier []*person
	for _, p := range m.people {
		if i := slices.Index(p.addresses, address); i >= 0 && i == len(p.addresses)-1 {
			now = append(now, p)
		} else if i >= 0 {
			earlier = append(earlier, p)
		}
	}
	if len(now) > 0 {
		return selection{people: now, address: address, spared: earlier}
	}
	return selection{people: earlier, address: address}
}

// withLocked adds the people whom other locks hold by the address of a new lock. They may never have had a session.
func (m *model) withLocked(s selection) selection {
	for _, l := range m.locks {
		for _, p := range l.people {
			named := l.address == s.address || p.deactivation == l && p.address == s.address
			if s.address != "" && named && !slices.Contains(s.spared, p) {
				s.people = append(s.people, p)
			}
		}
	}
	return s
}

// learn notes the claims of a sign-in or a revalidation.
func (l *login) learn(c claims) {
	l.claims = c
	if p := l.person; c.address != "" && !slices.Contains(p.addresses, c.address) {
		p.addresses = append(p.addresses, c.address)
	}
}

func (m *model) live() []*login {
	return slices.DeleteFunc(slices.Clone(m.logins), func(l *login) bool { return l.ended })
}

// knows reports whether a selection names somebody who has had a session.
func (m *model) knows(s selection) bool {
	return slices.ContainsFunc(m.logins, func(l *login) bool { return slices.Contains(s.people, l.person) })
}

// end ends the selected logins, and returns them.
func (m *model) end(s selection) (ended []*login) {
	for _, l := range m.live() {
		if l == s.login || s.covers(l.person, l.claims) {
			l.ended = true
			ended = append(ended, l)
		}
	}
	return ended
}

// kill is end, and makes the people authenticate again.
func (m *model) kill(s selection) []*login {
	ended := m.end(s)
	for _, l := range ended {
		l.person.needsProof = true
	}
	for _, p := range s.people {
		p.needsProof = true
	}
	m.orders = append(m.orders, s)
	return ended
}

func (m *model) lift(l *lock) {
	m.locks = slices.DeleteFunc(m.locks, func(other *lock) bool { return other == l })
}

// meetLocks reports whether a lock keeps a person out. A lock on an address holds each person who comes with it.
func (m *model) meetLocks(p *person, c claims) (locked bool) {
	for _, l := range m.locks {
		if !l.covers(p, c) {
			continue
		}
		locked = true
		if !l.group {
			l.people = append(l.people, p)
		}
		m.kill(l.selection)
	}
	return locked
}

// mayNeedProof reports whether an order has named the address or the group with which a person comes. Curfew cannot
// know whether the person had them at that time.
func (m *model) mayNeedProof(p *person, c claims) bool {
	return slices.ContainsFunc(m.orders, func(s selection) bool { return s.covers(p, c) })
}
