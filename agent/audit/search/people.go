// SPDX-License-Identifier: Apache-2.0

package search

import (
	"slices"
	"strings"
	"sync"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Limits of people. Beyond them, a name finds the records that have it, and the users whom the session table knows.
const (
	maxPeople         = 100_000
	maxNamesPerPerson = 16
)

// personID identifies a user. The first releases recorded no issuer.
type personID struct{ issuer, subject string }

// person has the names of a user.
type person struct {
	latest [3]string // the user name, the principal name and the email address
	names  []string  // all of them, also earlier ones
}

// people has the users in a trail, which remembers them for longer than the session table does. It only grows, so
// an index shares it with those that follow. It is safe for concurrent use.
type people struct {
	mu   sync.Mutex
	byID map[personID]*person

	isPartial bool // a user or a name was beyond the limits
}

// note takes the users of the next record.
func (p *people) note(r *api.AuditRecord) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.noteLocked(r.User(), r.Action == api.AuditSignIn)
	for _, s := range r.Listed() {
		p.noteLocked(s.User(), false)
	}
}

func (p *people) noteLocked(user session.Identity, isSignIn bool) {
	known := p.byID[personID{user.Issuer, user.Subject}]
	if known == nil {
		if user.Subject == "" {
			return
		}
		if len(p.byID) >= maxPeople {
			p.isPartial = true
			return
		}
		known = &person{}
		p.byID[personID{strings.Clone(user.Issuer), strings.Clone(user.Subject)}] = known
	}

	for kind, name := range [...]string{user.UserName, user.UPN, user.Email} {
		if name == "" || name == known.latest[kind] {
			continue
		}

		isNew := !slices.Contains(known.names, name)
		hadName := known.latest[kind] != ""
		if hadName && !isNew && !isSignIn { // an old session or connection still has an earlier name
			continue
		}

		known.latest[kind] = strings.Clone(name)
		if isNew && len(known.names) < maxNamesPerPerson {
			known.names = append(known.names, known.latest[kind])
		} else if isNew {
			p.isPartial = true
		}
	}
}

// isComplete reports whether p has every name of every user in the trail. P may be nil.
func (p *people) isComplete() bool {
	if p == nil {
		return true
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.isPartial
}

// named returns the users who have or had a fitting subject or name, with their latest names. P may be nil.
func (p *people) named(subjectFits, nameFits func(string) bool) (list []session.Identity) {
	if p == nil {
		return nil
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	for id, known := range p.byID {
		if subjectFits(id.subject) || slices.ContainsFunc(known.names, nameFits) {
			list = append(list, session.Identity{Issuer: id.issuer, Subject: id.subject,
				UserName: known.latest[0], UPN: known.latest[1], Email: known.latest[2]})
		}
	}
	return list
}
