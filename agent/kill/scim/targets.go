// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Meanings of attributes in ProvisionerConfig.
const (
	meansName    = "email" // the address, or any other name for session.Identity.HasName
	meansSubject = "subject"
)

// targets select the people behind a user, at the provisioner's issuer. People can change names, but not subjects.
type targets struct {
	names, subjects []string
	spared          map[string][]session.Identity // by name: others who have had it; subjects then has its people
	// doubted are subjects who have a name, but probably as another user. Their sessions end, and their next sign-in
	// shows whether the lock on the name means them.
	doubted []string
}

func (t targets) empty() bool { return len(t.names)+len(t.subjects) == 0 }

func (t targets) hasName(name string) bool {
	return slices.ContainsFunc(t.names, func(n string) bool { return strings.EqualFold(n, name) })
}

func (t *targets) add(meaning, value string) {
	switch {
	case value == "":
	case meaning == meansName && !t.hasName(value):
		t.names = append(t.names, value)
	case meaning == meansSubject && !slices.Contains(t.subjects, value):
		t.subjects = append(t.subjects, value)
	}
}

func (t targets) include(i session.Identity) bool {
	return slices.Contains(t.subjects, i.Subject) || slices.ContainsFunc(t.names, i.HasName)
}

func (p *Provisioner) meaning(a directory.Attribute) string {
	switch a {
	case directory.Name:
		return p.UserName
	case directory.ExternalID:
		return p.ExternalID
	}
	return meansSubject
}

// currentTargets returns the targets that a user has now.
func (p *Provisioner) currentTargets(r *directory.Record) (t targets) {
	t.add(p.UserName, r.Name)
	t.add(p.ExternalID, r.ExternalID)
	return t
}

// allTargets adds the former ones that no other user has now. Sessions keep a name after a rename, and the provider can
// be behind the client. A deleted user has only former ones.
func (p *Provisioner) allTargets(r *directory.Record) (t targets) {
	if !r.Deleted {
		t = p.currentTargets(r)
	}
	for _, f := range namesEver(r) {
		if f.Attribute == directory.Subject && p.notedInError(r, f.Value) {
			t.doubted = append(t.doubted, f.Value)
			continue
		}
		if meaning := p.meaning(f.Attribute); !p.takenByOther(r, meaning, f.Value) {
			t.add(meaning, f.Value)
		}
	}

	// The table ignores the spaces around a name, but not those around a subject.
	for _, subject := range slices.Clone(t.subjects) {
		if trimmed := session.TrimName(subject); trimmed != subject && !p.takenByOther(r, meansSubject, trimmed) {
			t.add(meansSubject, trimmed)
		}
	}
	return t
}

// namesEver returns the current and the former names of a record, and those in its ID.
func namesEver(r *directory.Record) (list []directory.Former) {
	first, _ := recordIn(r.Key)
	for _, o := range []*directory.Record{r, &first} {
		list = append(list, directory.Former{Attribute: directory.Name, Value: o.Name},
			directory.Former{Attribute: directory.ExternalID, Value: o.ExternalID})
	}
	return append(list, r.Former...)
}

// takenByOther reports whether another user than r has a name or a subject now.
func (p *Provisioner) takenByOther(r *directory.Record, meaning, value string) bool {
	for _, a := range []directory.Attribute{directory.Name, directory.ExternalID} {
		if p.meaning(a) == meaning && slices.ContainsFunc(p.records.Find(p.Name, directory.User, a, value),
			func(o *directory.Record) bool {
				return o.ID != r.ID && !o.Deleted && (meaning == meansName || a != directory.Name || o.Name == value)
			}) {
			return true
		}
	}
	return false
}

// noteRename adds the former names of a user to its new record. If the client names no subject, it also adds the people
// who are known under a name that the user gives up: another user may take the name while their sessions last.
func (p *Provisioner) noteRename(old, next *directory.Record) {
	if old.Name == next.Name && old.ExternalID == next.ExternalID {
		return
	}
	note := func(a directory.Attribute, value string) {
		next.Former = append(slices.Clip(next.Former),
			directory.Former{Attribute: a, Value: value, Version: old.Version})
	}
	note(directory.Name, old.Name)
	note(directory.ExternalID, old.ExternalID)
	now := p.currentTargets(next)
	gone := targets{names: slices.DeleteFunc(p.currentTargets(old).names, now.hasName)}
	if len(now.subjects) == 0 && !gone.empty() {
		for _, i := range p.people(p.withoutOthers(old, gone)) {
			note(directory.Subject, i.Subject)
		}
	}
}

// people returns the known people whom targets certainly mean.
func (p *Provisioner) people(t targets) (list []session.Identity) {
	for _, who := range p.matches(t) {
		found, _ := p.resolve(who)
		for _, i := range found {
			listed := slices.ContainsFunc(list, func(o session.Identity) bool { return o.Subject == i.Subject })
			if !listed && !slices.Contains(t.doubted, i.Subject) {
				list = append(list, i)
			}
		}
	}
	return list
}

func (p *Provisioner) matches(t targets) (list []session.Match) {
	for _, name := range t.names {
		if len(t.spared[name]) == 0 {
			list = append(list, session.Match{Issuer: p.Issuer, Name: name})
		}
	}
	for _, subject := range slices.Concat(t.subjects, t.doubted) {
		list = append(list, session.Match{Issuer: p.Issuer, Subject: subject})
	}
	return list
}

func (p *Provisioner) resolve(who session.Match) (people, spared []session.Identity) {
	if p.cfg.Table == nil {
		return nil, nil
	}
	return p.cfg.Table.Resolve(who)
}
