// SPDX-License-Identifier: Apache-2.0

package session

import (
	"iter"
	"math"
	"runtime"
	"slices"
)

// person is an issuer and a subject. The table knows a person for as long as a session, a mark or a note of names
// refers to it. Guarded by Table.mu.
type person struct {
	issuer  *population
	subject string
	names   []knownName // the newest first

	first  *entry  // of all sessions, live and ended: see entry.sibling
	latest *claims // which the next session may share
	newest int64   // when the last session was created

	references int32
	live       int32 // sessions
	signedIn   int32 // live sessions from a sign-in at the provider
	unmarked   bool  // see markLaterLocked
}

// population has the people of one issuer.
type population struct {
	name      string
	bySubject map[string]*person
	padded    map[string][]*person // those with spaces around their subject, by the subject without them
	byName    map[nameKey][]*person
	domains   map[string]int32 // see countDomain
}

// claims is an identity that several sessions share to save memory.
type claims struct {
	Identity
	person *person
}

// personLocked returns nil for an unknown person.
func (t *Table) personLocked(issuer, subject string) *person {
	if people := t.people[issuer]; people != nil {
		return people.bySubject[subject]
	}
	return nil
}

// referLocked adds a reference to a person, who had the names of i at a time.
func (t *Table) referLocked(i *Identity, seen int64) *person {
	people := t.people[i.Issuer]
	if people == nil {
		people = &population{name: i.Issuer, bySubject: map[string]*person{}, padded: map[string][]*person{},
			byName: map[nameKey][]*person{}, domains: map[string]int32{}}
		t.people[i.Issuer] = people
	}
	p := people.bySubject[i.Subject]
	if p == nil {
		p = &person{issuer: people, subject: i.Subject}
		people.bySubject[i.Subject] = p
		people.countDomain(p.subject, 1)
		if trimmed := TrimName(p.subject); trimmed != p.subject {
			people.padded[trimmed] = append(people.padded[trimmed], p)
		}
	}
	p.references++
	t.countNamesLocked(p, i, seen, 1)
	return p
}

// releaseLocked undoes referLocked.
func (t *Table) releaseLocked(i *Identity) {
	p := t.personLocked(i.Issuer, i.Subject)
	t.countNamesLocked(p, i, math.MinInt64, -1)
	p.references--
	if p.references == 0 {
		delete(p.issuer.bySubject, p.subject)
		p.issuer.countDomain(p.subject, -1)
		p.issuer.forgetPadded(p)
	}
	if len(p.issuer.bySubject) == 0 {
		delete(t.people, i.Issuer)
	}
}

func (people *population) forgetPadded(p *person) {
	trimmed := TrimName(p.subject)
	people.padded[trimmed] = slices.DeleteFunc(people.padded[trimmed], func(other *person) bool { return other == p })
	if len(people.padded[trimmed]) == 0 {
		delete(people.padded, trimmed)
	}
}

// internLocked returns the claims for a session, and refers to their person.
func (t *Table) internLocked(i *Identity, created int64) *claims {
	i = t.withEmailTrust(i)
	p := t.referLocked(i, created)
	if p.latest == nil || !equalIdentity(p.latest.Identity, *i) {
		p.latest = &claims{*i, p}
	}
	return p.latest
}

// siblings link the sessions of a person.
type siblings struct{ previous, next *entry }

func (p *person) add(e *entry) {
	if p.first != nil {
		p.first.sibling.previous = e
	}
	e.sibling.next, p.first = p.first, e
	p.newest = max(p.newest, e.created)
}

func (p *person) remove(e *entry) {
	s := e.sibling
	if s.next != nil {
		s.next.sibling.previous = s.previous
	}
	if s.previous != nil {
		s.previous.sibling.next = s.next
	} else {
		p.first = s.next
	}
	if p.first == nil {
		p.latest = nil
	}
	e.sibling = siblings{}
}

// entriesOf yields the sessions of people, live and ended.
func entriesOf(people ...*person) iter.Seq[*entry] {
	return func(yield func(*entry) bool) {
		for _, p := range people {
			for e := p.first; e != nil; e = e.sibling.next {
				if !yield(e) {
					return
				}
			}
		}
	}
}

// identity returns the person with the newest name of each kind.
func (p *person) identity() Identity {
	var names [nameKinds]string
	for _, n := range slices.Backward(p.names) {
		names[n.kind] = n.text
	}
	i := Identity{Issuer: p.issuer.name, Subject: p.subject,
		UserName: names[userName], UPN: names[principalName], Email: names[emailAddress]}
	if p.latest != nil {
		i.Name, i.EmailUnverified = p.latest.Name, p.latest.EmailUnverified
		i.EmailDoubted = p.latest.EmailDoubted
		i.EmailVouched = p.latest.EmailVouched
	}
	return i
}

// People returns the users who have a session, or had one lately, each once and with names only.
func (t *Table) People() (list []Identity) {
	t.forgetCutoffs()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, people := range t.people {
		for _, p := range people.bySubject {
			list = append(list, p.identity())
			if len(list)%scopesAtOnce == 0 { // kills must not wait
				t.mu.Unlock()
				runtime.Gosched()
				t.mu.Lock()
			}
		}
	}
	return list
}
