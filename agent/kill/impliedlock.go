// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// usersToLock returns the users whom a kill locks without being asked to. If a provider doesn't report when it
// authenticated a user, its cookie on a stolen laptop is enough for a new session, so only a lock terminates access.
//
// Only a kill of one other user locks. Locking the caller, or everybody, would shut out the people who could undo it.
func (r *run) usersToLock() []session.Identity {
	wantsPassword := r.reauthenticatesAfterKill()
	if !wantsPassword || r.Params.SpareProcesses {
		return nil
	}

	var users []session.Identity
	for _, user := range append(r.namedPeople(), r.ownerOfLastSession()...) {
		isCaller := r.By.User != nil && personOf(r.By.User) == personOf(&user)
		if isCaller || r.reportsAuthTime(user.Issuer) || !r.signsInAtProvider(user) {
			continue
		}
		if _, staysLocked := r.Table.LockOf(user, r.End.At.Add(session.MaxLifetime)); !staysLocked {
			users = append(users, user)
		}
	}

	// The kill goes ahead without room for its lock, and then warns that the user can come back.
	if len(users) == 0 || !session.HasRoomForLock(r.Table.Locks(), r.By.Name) {
		return nil
	}
	return users
}

// ownerOfLastSession returns the user of a kill by ID, unless a lock would end sessions that the kill spares.
func (r *run) ownerOfLastSession() []session.Identity {
	id := r.Params.Session
	s, _, err := r.Table.Get(id)
	if id == "" || r.Params.Selectors() != (api.KillRequest{Session: id}) || err != nil || s.Ended != nil {
		return nil
	}
	if live, _ := r.Table.CountOf(s.Identity.Issuer, s.Identity.Subject); live > 1 {
		return nil
	}
	return []session.Identity{s.Identity}
}

// reportsAuthTime reports whether an issuer has said, for any user, when it authenticated them.
func (x *Executor) reportsAuthTime(issuer string) bool {
	return x.Table.Reauthentication(session.Identity{Issuer: issuer}, "", nil).Timed
}

// signsInAtProvider tells users from machines and created sessions.
func (x *Executor) signsInAtProvider(user session.Identity) bool {
	return x.Table.IsSignedIn(user.Issuer, user.Subject) || x.Table.Reauthentication(user, "", nil).Known
}

func (x *Executor) reauthenticatesAfterKill() bool {
	return slices.Contains(x.Settings.Load().Sessions.ReauthenticateAfter(), session.AfterKill)
}
