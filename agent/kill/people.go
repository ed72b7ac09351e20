// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// addPeople says in the result of a kill or a dry run whose access it is about, and who else may have been meant.
func (r *run) addPeople() {
	res := &r.result
	listed := map[person]bool{}
	add := func(user *session.Identity) {
		if user.Subject == "" || listed[personOf(user)] {
			return
		}

		listed[personOf(user)] = true
		if len(res.People) < api.MaxListed {
			res.People = append(res.People, describePerson(user))
		}
	}

	for _, e := range r.ended {
		add(e.User)
	}
	for _, id := range r.sessionsBesidesEnded() {
		s, _ := r.Table.ByID(id) // it also returns a session that has ended
		add(&s.Identity)
	}
	if !res.DryRun || len(listed) == 0 { // a forecast of sessions names only their owners
		for _, user := range r.namedPeople() {
			add(r.lastSeenAs(user))
		}
	}
	if !res.DryRun && len(listed) == 0 { // as in the repeat of a group's lock
		for _, user := range r.groupMembers() {
			add(r.lastSeenAs(user))
		}
	}

	res.PeopleCount = len(listed)
	res.Namesakes = r.namesakes()
}

func describePerson(user *session.Identity) api.KilledPerson {
	p := api.KilledPerson{Issuer: user.Issuer, Subject: user.Subject, Email: user.Verified().Email}
	if user.EmailDoubted && !user.EmailUnverified {
		p.UncheckedEmail = user.Email
	}
	if p.Email == "" && p.UncheckedEmail == "" {
		p.UserName = user.UserName
	}
	return p
}

// sessionsBesidesEnded returns the sessions that a kill is about, as far as r.ended may lack them.
func (r *run) sessionsBesidesEnded() []session.ID {
	res := r.result
	onlySession := r.Params.Selectors() == api.KillRequest{Session: r.Params.Session}

	switch {
	case r.Params.Connection != 0 && len(res.Connections) > 0:
		return []session.ID{res.Connections[0].Session}
	case len(res.Sessions) > len(r.ended): // in a dry run, or if some have ended before they arrived
		return res.Sessions[len(r.ended):]
	case onlySession:
		return r.byID
	}
	return nil
}

// lastSeenAs returns the claims of a person's newest session. Only a session says whether an address is verified.
func (r *run) lastSeenAs(user session.Identity) *session.Identity {
	sessions := r.Table.Select(session.Selector{Issuer: user.Issuer, Subject: user.Subject}, true)
	if len(sessions) == 0 {
		return &session.Identity{Issuer: user.Issuer, Subject: user.Subject}
	}
	return &sessions[len(sessions)-1].Session.Identity
}

// namesakes returns api.KillResult.Namesakes.
func (r *run) namesakes() (list []api.Namesake) {
	name := r.Params.Subject
	if name == "" || r.Params.Issuer != "" || strings.Contains(name, "@") {
		return nil
	}

	meant, _ := r.Table.Resolve(usersOf(r.Params))
	hasName := func(address string) bool {
		local, _, isAddress := strings.Cut(address, "@")
		return isAddress && session.FoldName(local) == session.FoldName(name)
	}

	for _, user := range r.Table.LiveWithLocalPart(name) {
		isUser := func(other session.Identity) bool { return personOf(&other) == personOf(&user) }
		addresses := []string{user.Email, user.UserName, user.UPN, user.Subject}

		i := slices.IndexFunc(addresses, hasName)
		if i >= 0 && !slices.ContainsFunc(meant, isUser) && len(list) < api.MaxListed {
			list = append(list, api.Namesake{Issuer: user.Issuer, Subject: user.Subject, Address: addresses[i]})
		}
	}
	return list
}
