// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Many directories have another userName than any name in the provider's tokens. Then only the address finds the user.

// addressOf returns the primary address of a user, or the only one, or "".
func addressOf(r *directory.Record) string {
	emails := r.Profile.Emails
	if i := slices.IndexFunc(emails, func(e directory.Email) bool { return e.Primary }); i >= 0 {
		return emails[i].Value
	}
	if len(emails) == 1 {
		return emails[0].Value
	}
	return ""
}

// byNamesOnly reports whether the client identifies a user by name, and not by subject.
func (p *Provisioner) byNamesOnly(r *directory.Record) bool {
	return p.UserName == meansName && len(p.currentTargets(r).subjects) == 0
}

// liveTargets returns the targets whose sessions are checked again after a change of a user's groups. If the user's
// names match no session, the address counts, even a shared one: a check locks nobody out.
func (p *Provisioner) liveTargets(r *directory.Record, live signedIn) targets {
	t := p.allTargets(r)
	t.subjects, t.doubted = append(t.subjects, t.doubted...), nil
	if p.byNamesOnly(r) && len(live.of(t)) == 0 {
		for _, i := range live.of(targets{names: []string{addressOf(r)}}) {
			t.add(meansSubject, i.Subject)
		}
	}
	return t
}

// addressFinds reports whether a user's address may select people: a subject would be better, and another active user
// with this address could be the one who has signed in.
func (p *Provisioner) addressFinds(r *directory.Record, address string) bool {
	if address == "" || !p.byNamesOnly(r) {
		return false
	}
	same := func(e directory.Email) bool { return strings.EqualFold(e.Value, address) }
	return !slices.ContainsFunc(p.records.All(p.Name, directory.User), func(o *directory.Record) bool {
		return o.ID != r.ID && !o.Deleted && !o.Inactive &&
			(strings.EqualFold(o.Name, address) || slices.ContainsFunc(o.Profile.Emails, same))
	})
}

// orByAddress adds the people who are known by a user's address to targets that find nobody. It adds their subjects,
// so that no lock holds an address that a later user may get.
func (p *Provisioner) orByAddress(r *directory.Record, t targets) targets {
	address := addressOf(r)
	if address == "" || t.hasName(address) || len(p.people(t)) > 0 {
		return t
	}
	if people := p.people(targets{names: []string{address}}); len(people) > 0 && p.addressFinds(r, address) {
		for _, i := range people {
			t.add(meansSubject, i.Subject)
		}
	}
	return t
}

// Finds reports whether the deactivation of a user whom a client has provisioned would apply to a person.
func (s *Service) Finds(c ProvisionerConfig, person session.Identity) bool {
	p := &Provisioner{Service: s, ProvisionerConfig: c}
	return person.Issuer == c.Issuer && slices.ContainsFunc(s.records.All(c.Name, directory.User),
		func(r *directory.Record) bool {
			address := addressOf(r)
			return !r.Deleted &&
				(p.allTargets(r).include(person) || person.HasName(address) && p.addressFinds(r, address))
		})
}
