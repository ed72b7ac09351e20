// SPDX-License-Identifier: Apache-2.0

package session

import (
	"crypto/sha256"
	"encoding/base64"
	"iter"
	"strings"
)

// target says which sessions a cutoff, a Match or a Selector applies to. Empty fields match everything.
type target struct {
	issuer, subject, sid, name, email, group string
	except                                   exceptions // only with a name or an address
}

func userTarget(i *Identity) target { return target{issuer: i.Issuer, subject: i.Subject} }

// includes reports whether a session of a user, with a session at the provider, belongs to the target.
func (to *target) includes(i *Identity, sid string) bool {
	return (to.issuer == "" || to.issuer == i.Issuer) && (to.subject == "" || to.subject == i.Subject) &&
		(to.sid == "" || to.sid == sid || to.sid == UnnamedSID && sid == "") &&
		(to.name == "" || i.HasName(to.name)) && (to.email == "" || SameName(to.email, i.Email)) &&
		(to.group == "" || i.HasGroupNamed(to.group)) && !to.except.has(i)
}

// exceptions has the hashes of some people, each with a comma.
type exceptions string

// maxExceptions keeps a cutoff small enough for all releases. Further people are not spared.
const maxExceptions = 16

func exceptionsFor(people ...Identity) (list exceptions) {
	for _, i := range people[:min(len(people), maxExceptions)] {
		sum := sha256.Sum256(appendFields(nil, i.Issuer, i.Subject))
		list += exceptions(base64.RawURLEncoding.EncodeToString(sum[:12])) + ","
	}
	return list
}

func (list exceptions) has(i *Identity) bool {
	return list != "" && strings.Contains(string(list), string(exceptionsFor(*i)))
}

// cutoffScope is the key under which cutoffs are found. Not all cutoffs of a scope have the same target.
type cutoffScope struct {
	issuer, subject, sid, name string
	unlock                     bool // subject is the ID of a lock
	grants                     bool // see grantScope
}

// unlockScope returns the scope of the unlocks of a lock. No session has it: see scopesOf.
func unlockScope(id string) cutoffScope { return cutoffScope{subject: id, unlock: true} }

func (m *meaning) scope() cutoffScope {
	switch r := m.rule.(type) {
	case unlockRule:
		return unlockScope(r.id)
	case grantRule, revocationRule:
		return grantScope(m.to.issuer, m.to.subject)
	}

	switch to := &m.to; {
	case to.name != "" || to.email != "":
		return cutoffScope{name: IndexName(to.name + to.email)}
	case to.subject != "":
		return cutoffScope{issuer: to.issuer, subject: to.subject}
	default: // a session of a provider, or with empty fields: everybody, and groups
		return cutoffScope{issuer: to.issuer, sid: to.sid}
	}
}

// scopesOf yields the scopes of all cutoffs that can apply to a session. It can yield a scope twice.
func scopesOf(i *Identity, sid string) iter.Seq[cutoffScope] {
	return func(yield func(cutoffScope) bool) {
		if !yield(cutoffScope{}) || !yield(cutoffScope{issuer: i.Issuer, subject: i.Subject}) ||
			sid != "" && !yield(cutoffScope{issuer: i.Issuer, sid: sid}) {
			return
		}
		for _, name := range [...]string{i.Subject, i.UserName, i.UPN, i.Email} {
			if name != "" && !yield(cutoffScope{name: IndexName(name)}) {
				return
			}
		}
	}
}

// of yields the cutoffs that apply to a session.
func (c *cutoffs) of(i *Identity, sid string) iter.Seq[*storedCutoff] {
	return func(yield func(*storedCutoff) bool) {
		for scope := range scopesOf(i, sid) {
			for _, w := range c.byScope[scope] {
				if w.to.includes(i, sid) && !yield(w) {
					return
				}
			}
		}
	}
}
