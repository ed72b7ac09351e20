// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
	"github.com/curfew-proxy/curfew/internal/session"
)

// A name can pass from one user to another. This file keeps a deactivation from applying to both.

// exactTargets returns whom the deactivation of a user means.
func (p *Provisioner) exactTargets(r *directory.Record) targets {
	return p.withoutOthers(r, p.allTargets(r))
}

// withoutOthers spares the other people who have had a name of a user. Their sessions can still have it.
func (p *Provisioner) withoutOthers(r *directory.Record, all targets) targets {
	exact := targets{names: all.names, subjects: slices.Clone(all.subjects), doubted: all.doubted,
		spared: map[string][]session.Identity{}}
	subjects := p.currentTargets(r).subjects
	// Until somebody has signed in with the user's subject, the setting that names it may be wrong.
	proven := len(p.people(targets{subjects: subjects})) > 0
	var own []string
	for _, name := range all.names {
		people, spared := p.resolve(session.Match{Issuer: p.Issuer, Name: name})
		for _, i := range spared { // the provider can rename the user before the client does
			if i.HasName(addressOf(r)) && p.addressFinds(r, addressOf(r)) {
				own = append(own, i.Subject)
			}
		}
		for _, i := range people {
			switch {
			case slices.Contains(all.subjects, i.Subject), !proven && !p.isOtherUser(r, i.Subject, name):
				own = append(own, i.Subject)
			case len(subjects) == 0 && i.HasName(name): // the user may have had the name before the client said so
				exact.doubted = append(exact.doubted, i.Subject)
			default:
				spared = slices.Insert(spared, 0, i)
			}
		}
		if len(spared) > 0 {
			exact.spared[name] = spared
		}
	}
	exact.doubted = slices.DeleteFunc(exact.doubted, func(subject string) bool { return slices.Contains(own, subject) })
	for _, subject := range own {
		if len(exact.spared) > 0 {
			exact.add(meansSubject, subject)
		}
	}
	return exact
}

// isOtherUser reports whether a person with a name is another of the client's users than r. If the client sends no
// subjects, only a rename suggests that: see noteRename.
func (p *Provisioner) isOtherUser(r *directory.Record, subject, name string) bool {
	if len(p.currentTargets(r).subjects) > 0 {
		return p.takenByOther(r, meansSubject, subject)
	}
	isName := func(f directory.Former) bool { return strings.EqualFold(f.Value, name) }
	return slices.ContainsFunc(p.records.Find(p.Name, directory.User, directory.Subject, subject),
		func(o *directory.Record) bool {
			return o.ID != r.ID && !o.Deleted && slices.ContainsFunc(namesEver(o), isName) && !p.notedInError(o, subject)
		})
}

// notedInError reports whether another of the people whom noteRename has noted for a user has come with the new name.
// The person with the subject then probably had the old name only as its next owner.
func (p *Provisioner) notedInError(r *directory.Record, subject string) (inError bool) {
	for _, i := range p.people(targets{names: p.currentTargets(r).names}) {
		if i.Subject == subject {
			return false
		}
		inError = inError || slices.ContainsFunc(r.Former, func(f directory.Former) bool {
			return f.Attribute == directory.Subject && f.Value == i.Subject
		})
	}
	return inError
}
