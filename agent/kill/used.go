// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
)

// A kill names the SSH services and Kubernetes clusters whose processes it cannot end, if its people may have used
// them. The rules do not tell: people often lose their groups before they are killed, and use few of the hosts that
// they may use. So each node remembers their uses, in memory.

const (
	// maxJudged is the largest number of sessions for whose users a kill asks.
	maxJudged = 10
	// maxUsers is how many people a node remembers at least, and half of how many it remembers at most.
	maxUsers = 10_000
)

// usedServices has the keys of the services that people have used through this process. The zero value is empty.
type usedServices struct {
	mu            sync.Mutex
	recent, older map[person][]string
	since         time.Time // no later use is forgotten
	recentSince   time.Time // zero until older has been filled

	leavesWork map[string]bool // by key: the service was one of SSH or Kubernetes when somebody used it
}

// NoteUse records that a user has connected to a service of this node.
func (x *Executor) NoteUse(user *session.Identity, c *session.Connection) {
	u := &x.used
	who := personOf(user)
	key := servicename.Key(c.Service)
	if c.Login != (session.ConnectorLogin{}) {
		key = servicename.KeyForTrackedUse(key)
	}
	leavesWork := x.leavesWork(key)

	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.recent) >= maxUsers {
		u.forgetOlderLocked()
	}
	if u.recent == nil {
		u.recent = map[person][]string{}
	}

	keys := u.ofLocked(who)
	if !slices.Contains(keys, key) {
		keys = append(keys, key)
	}
	u.recent[who] = keys

	if leavesWork {
		if u.leavesWork == nil {
			u.leavesWork = map[string]bool{}
		}
		u.leavesWork[key] = true
	}
}

func (x *Executor) leavesWork(key string) bool {
	s := x.Settings.Load().ServiceOf(key)
	return s != nil && (s.Protocol == config.ProtocolSSH || s.Kubernetes != nil)
}

// isAnyGone reports whether this node no longer has one of the SSH or Kubernetes services among some used ones. Its
// server may have a new name, or another node, under which nobody remembers the use.
func (x *Executor) isAnyGone(keys []string) bool {
	x.used.mu.Lock()
	keys = slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !x.used.leavesWork[key] })
	x.used.mu.Unlock()

	return slices.ContainsFunc(keys, func(key string) bool { return !x.leavesWork(key) })
}

func (u *usedServices) forgetOlderLocked() {
	if u.older != nil {
		u.since = u.recentSince
	}

	u.older = u.recent
	u.recent = nil
	u.recentSince = time.Now()
}

func (u *usedServices) ofLocked(who person) []string {
	if keys, ok := u.recent[who]; ok {
		return keys
	}
	return u.older[who]
}

// by returns all that some users have used since a time.
func (u *usedServices) by(users []session.Identity) (keys []string, since time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, user := range users[:min(len(users), maxJudged)] {
		keys = append(keys, u.ofLocked(personOf(&user))...)
	}
	return keys, u.since
}

// users returns the people of a kill, or nil if there are too many or one is unknown.
func (r *run) users() (list []session.Identity) {
	if (r.Kind != Kill && r.Kind != Webhook) || r.Params.All || len(r.result.Sessions) > maxJudged {
		return nil
	}

	list = r.namedPeople() // they may have no live session
	for _, id := range union(slices.Clip(r.result.Sessions), r.byID) {
		s, _ := r.Table.ByID(id) // it also returns a session that has ended
		if s.Identity.Subject == "" {
			return nil
		}
		if !slices.ContainsFunc(list, func(i session.Identity) bool { return personOf(&i) == personOf(&s.Identity) }) {
			list = append(list, s.Identity)
		}
	}

	if len(list) > maxJudged {
		return nil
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
func (r *run) mayHaveUsed(tracking roster.Tracking, all answers) roster.Tracking {
	users := r.users()
	if len(tracking.Untracked)+len(tracking.Kubernetes)+len(tracking.OnConnectors) == 0 || users == nil {
		return tracking
	}

	begun, known := r.firstSignIn(users)
	if !known {
		return tracking
	}

	// A removed member has taken its knowledge and its ledger along. The time of a removal has no fractions of a second.
	if len(r.Fanout.Members.RemovedSince(begun.Add(-time.Second))) > 0 {
		tracking.Untracked = slices.Concat(tracking.Untracked, tracking.OnConnectors)
		return tracking
	}

	used := map[roster.ID][]string{}
	for id, a := range all {
		if a.UsedIsGone {
			return tracking
		}
		if !a.UsedSince.IsZero() && !a.UsedSince.After(begun) { // otherwise the member does not know
			used[id] = a.Used
		}
	}

	// A member that does not know can only stand for its present services. Others may serve the one that it has lost.
	for _, id := range r.Agent.Catalog().LostServiceSince(begun) {
		if _, knows := used[id]; !knows {
			return tracking
		}
	}
	return r.Agent.Catalog().ProcessesFor(used)
}

// firstSignIn returns the beginning of the oldest session that the table has of some users. Sessions that have ended
// count too, because jobs outlive them.
func (r *run) firstSignIn(users []session.Identity) (begun time.Time, known bool) {
	begun = r.Clock.Wall()
	for _, user := range users {
		sessions := r.Table.Select(session.Selector{Issuer: user.Issuer, Subject: user.Subject}, true)
		if len(sessions) == 0 {
			return begun, false
		}

		if oldest := sessions[0].Session.Created; oldest.Before(begun) {
			begun = oldest
		}
	}
	return begun, true
}
