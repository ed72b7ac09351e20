// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"cmp"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// addSurvivors adds what outlives the end of a login: its spared processes, and the unmarked ones of its Unix users.
func (r *reporter) addSurvivors(o *owner, status *status) {
	r.Spared += status.SparedCount
	for _, p := range status.Running {
		if p.Spared {
			r.Survivors.Spared = append(r.Survivors.Spared, r.process(o, status, p, api.OutcomeSpared))
		}
	}

	withoutMarks := ""
	if status.Forks == 0 {
		withoutMarks = o.Service
	}

	isCounted := false
	for _, u := range status.Unmarked {
		if u.Count > 0 {
			isCounted = true
			name := r.unixUser(status, u.UID)
			r.addUnmarked(api.UnmarkedProcesses{Connector: status.connector, UnixUser: name, Count: u.Count, PIDs: u.PIDs,
				Service: withoutMarks})
		}
	}
	if withoutMarks != "" && !isCounted {
		r.addUnmarked(api.UnmarkedProcesses{Connector: status.connector, Service: withoutMarks})
	}
}

// addUnmarked keeps one element for each Unix user of a host, because logins share those.
func (r *reporter) addUnmarked(more api.UnmarkedProcesses) {
	list := r.Survivors.Unmarked
	i := slices.IndexFunc(list, func(u api.UnmarkedProcesses) bool {
		return u.UnixUser == more.UnixUser && u.Connector == more.Connector
	})
	if i < 0 {
		r.Survivors.Unmarked = append(list, more)
	} else {
		list[i].Service = cmp.Or(list[i].Service, more.Service)
	}
}

// addGoingOn counts the commands of a login that an order leaves alone.
func (r *reporter) addGoingOn(o *owner, status *status) {
	r.GoOn += status.RunningCount
	r.addRevoked(o, status)
}

// addRevoked counts the commands that a kill would end, if the login goes on after a revocation.
func (r *reporter) addRevoked(o *owner, status *status) {
	count := status.RunningCount - status.SparedCount
	if !o.Revoked.holds() || status.Outcome != nil || count == 0 {
		return
	}

	person := &o.Session.Identity
	for i := range r.Survivors.Revoked {
		known := &r.Survivors.Revoked[i]
		if known.Issuer == person.Issuer && known.Subject == person.Subject && known.Connector == status.connector {
			known.Processes += count
			return
		}
	}

	r.Survivors.Revoked = append(r.Survivors.Revoked, api.RevokedUser{
		User: person.Label(), Issuer: person.Issuer, Subject: person.Subject, End: o.Revoked.End, Processes: count,
		Connector: status.connector, Command: "curfew kill --subject " + shell.Quote(person.Subject),
	})
}

// FirstSurvivors sorts each list, and keeps up to api.MaxListed elements of it. The newest revocations come first.
func FirstSurvivors(s api.Survivors) api.Survivors {
	slices.SortFunc(s.Revoked, func(a, b api.RevokedUser) int {
		return cmp.Or(b.End.At.Compare(a.End.At), cmp.Compare(a.User, b.User), cmp.Compare(a.Node, b.Node))
	})
	slices.SortFunc(s.Unmarked, func(a, b api.UnmarkedProcesses) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.UnixUser, b.UnixUser))
	})

	return api.Survivors{
		Spared:   First(s.Spared, api.MaxListed),
		Revoked:  s.Revoked[:min(len(s.Revoked), api.MaxListed)],
		Unmarked: s.Unmarked[:min(len(s.Unmarked), api.MaxListed)],
	}
}
