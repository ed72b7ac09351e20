// SPDX-License-Identifier: Apache-2.0

//go:build linux

package order

import (
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/internal/roster"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/servicename"
)

// A kill warns of the SSH services and Kubernetes clusters whose processes it cannot end, if its people may have used
// them. The rules say which ones they can use. But people often lose their groups before they are killed, so each node
// also remembers their uses.

const (
	// maxJudged is the largest number of sessions for which a kill evaluates the rules.
	maxJudged = 10
	// maxUsers is how many people a node remembers at least, and half of how many it remembers at most.
	maxUsers = 10_000
)

// usedServices has the keys of the services that people have used through this process. The zero value is empty.
type usedServices struct {
	since time.Time // the start of this process

	mu            sync.Mutex
	recent, older map[person][]string
}

// NoteUse records that a user has connected to a service of this node.
func (x *Executor) NoteUse(user *session.Identity, service string) {
	u := &x.used
	who := personOf(user)
	key := servicename.Key(service)

	u.mu.Lock()
	defer u.mu.Unlock()
	if u.recent == nil || len(u.recent) >= maxUsers {
		u.older = u.recent
		u.recent = map[person][]string{}
	}

	keys := u.ofLocked(who)
	if !slices.Contains(keys, key) {
		keys = append(keys, key)
	}
	u.recent[who] = keys
}

func (u *usedServices) ofLocked(who person) []string {
	if keys, ok := u.recent[who]; ok {
		return keys
	}
	return u.older[who]
}

func (u *usedServices) by(users []session.Identity) (keys []string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, user := range users[:min(len(users), maxJudged)] {
		keys = append(keys, u.ofLocked(personOf(&user))...)
	}
	return keys
}

// users returns the users of a kill's sessions, or nil if there are too many or one is unknown.
func (r *run) users() (list []session.Identity) {
	if r.Kind != Kill || r.Request.All || len(r.result.Sessions) > maxJudged {
		return nil
	}

	for _, id := range r.result.Sessions {
		s, _ := r.Table.ByID(id) // it also returns a session that has ended
		if s.Identity.Subject == "" {
			return nil
		}
		list = append(list, s.Identity)
	}
	return list
}

func onlySubjects(users []session.Identity) (list []session.Identity) {
	for _, user := range users {
		list = append(list, session.Identity{Issuer: user.Issuer, Subject: user.Subject})
	}
	return list
}

// mayHaveUsed leaves only those services in Untracked and Kubernetes that the people may have used. In doubt, all stay.
func (r *run) mayHaveUsed(tracking Tracking, all answers) Tracking {
	users := r.users()
	if len(tracking.Untracked)+len(tracking.Kubernetes) == 0 || users == nil || r.TrackingFor == nil {
		return tracking
	}

	begun := r.Clock.Wall()
	for _, id := range r.result.Sessions {
		if s, _ := r.Table.ByID(id); s.Created.Before(begun) {
			begun = s.Created
		}
	}

	used := map[roster.ID][]string{}
	for id, a := range all {
		if !a.UsedSince.IsZero() && !a.UsedSince.After(begun) { // otherwise the member does not know
			used[id] = a.Used
		}
	}
	return r.TrackingFor(users, used)
}
