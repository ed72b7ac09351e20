// SPDX-License-Identifier: Apache-2.0

//go:build linux

package hostlogins

import (
	"cmp"
	"encoding/json"
	"os/user"
	"slices"
	"strconv"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Limits of a State. Its lists are also cut to fit into one message. The counts are always complete.
const (
	maxCount    = 1 << 22 // the most processes that Linux can have
	maxAccounts = 16
	maxProgram  = 15  // bytes, as in the kernel
	maxText     = 200 // bytes
)

// State is what a connector says about one login. Nodes and connectors of different releases exchange it, so fields may
// only be added.
type State struct {
	Found bool `json:"found,omitempty"` // otherwise the login has no connections and no processes left
	Empty bool `json:"empty,omitempty"` // as in reaper.Status

	// The other fields answer dialout.LoginQuery.Describe. They are as in reaper.Status and reaper.Outcome.

	Untagged bool       `json:"untagged,omitempty"` // no process of the login was ever tagged
	Lost     int        `json:"lost,omitempty"`
	Running  Processes  `json:"running,omitzero"`
	Spared   int        `json:"spared,omitempty"` // of Running
	Unmarked []Unmarked `json:"unmarked,omitempty"`

	Done  bool      `json:"done,omitempty"`
	Ended Processes `json:"ended,omitzero"`
	Left  Processes `json:"left,omitzero"`
	Error string    `json:"error,omitempty"`

	UnixUsers map[uint32]string `json:"unix_users,omitempty"`
}

// Processes counts processes, and describes the first ones.
type Processes struct {
	Count  int       `json:"count"`
	Shared int       `json:"shared,omitempty"`
	First  []Process `json:"first,omitempty"`
}

// Process is a procmark.Process with its age, because the clocks of two hosts can't be compared.
type Process struct {
	PID     int           `json:"pid"`
	UID     uint32        `json:"uid"`
	Age     time.Duration `json:"age"`
	Program string        `json:"program"`
	Spared  bool          `json:"spared,omitempty"`
	Shared  string        `json:"shared,omitempty"`
	Scope   string        `json:"scope,omitempty"`
}

// Unmarked is a reaper.Unmarked.
type Unmarked struct {
	UID   uint32 `json:"uid"`
	Count int    `json:"count"`
	PIDs  []int  `json:"pids"`
}

// stateOf adds up the records with one label. There are several after a restart of the connector.
func stateOf(records []reaper.Status, describe bool, now session.Instant, names unixUsers) State {
	s := State{Found: len(records) > 0}
	s.Empty = !slices.ContainsFunc(records, func(r reaper.Status) bool { return !r.Empty })
	if !s.Found || !describe {
		return s
	}

	s.Untagged = true
	s.Done = true
	for _, r := range records {
		s.Untagged = s.Untagged && r.Forks == 0
		s.Lost += int(r.Lost)
		s.Spared += r.SparedCount
		s.Running.add(r.RunningCount, r.SharedCount, r.Running, now)
		for _, u := range r.Unmarked {
			s.Unmarked = append(s.Unmarked, Unmarked(u))
		}

		o := cmp.Or(r.Outcome, &reaper.Outcome{})
		s.Done = s.Done && o.Done != 0
		s.Error = cmp.Or(s.Error, listing.Prefix(o.Error, maxText))
		s.Ended.add(o.Ended, o.Shared, o.EndedList, now)
		s.Left.add(o.Left, 0, o.LeftList, now)
	}

	s.Unmarked = s.Unmarked[:min(len(s.Unmarked), maxAccounts)]
	s.fit(names)
	return s
}

func (all *Processes) add(count, shared int, first []procmark.Process, now session.Instant) {
	all.Count += count
	all.Shared += shared
	for _, p := range first {
		all.First = append(all.First, Process{PID: p.PID, UID: p.UID, Age: now.Sub(p.Started), Program: p.Program,
			Spared: p.Spared, Shared: p.Shared, Scope: p.Scope})
	}
}

// fit adds the names of the Unix users, and shortens the lists until s fits into a message. Shared processes stay
// longest, because they tell administrators what to restart.
func (s *State) fit(names unixUsers) {
	lists := []*Processes{&s.Running, &s.Ended, &s.Left}
	for _, l := range lists {
		slices.SortStableFunc(l.First, func(a, b Process) int { return cmp.Compare(b.Shared, a.Shared) })
	}

	for limit := reaper.MaxListed; ; limit = limit * 3 / 4 {
		s.UnixUsers = map[uint32]string{}
		for _, u := range s.Unmarked {
			s.UnixUsers[u.UID] = names.of(u.UID)
		}
		for _, l := range lists {
			l.First = l.First[:min(len(l.First), limit)]
			for _, p := range l.First {
				s.UnixUsers[p.UID] = names.of(p.UID)
			}
		}

		if data, _ := json.Marshal(s); len(data) <= dialout.MaxFromConnector || limit == 0 { // nothing in s can fail
			return
		}
	}
}

// unixUsers remembers the names of this host's users during one request.
type unixUsers map[uint32]string

func (names unixUsers) of(uid uint32) string {
	if _, known := names[uid]; !known {
		names[uid] = listing.Prefix(UnixUser(uid), maxText)
	}
	return names[uid]
}

// UnixUser returns the name of a user on this host, or else the number.
func UnixUser(uid uint32) string {
	number := strconv.FormatUint(uint64(uid), 10)
	if u, err := user.LookupId(number); err == nil {
		return u.Username
	}
	return number
}

// Status converts a State for a node, whose clock shows now. The connector may be stolen, so Status limits all numbers
// and cleans all text, also in s.UnixUsers.
func (s *State) Status(now session.Instant) (status reaper.Status, outcome reaper.Outcome) {
	for uid, name := range s.UnixUsers {
		s.UnixUsers[uid] = Clean(name)
	}

	if !s.Untagged {
		status.Forks = 1
	}
	status.Lost = uint64(limited(s.Lost))
	status.Running = s.Running.list(now)
	status.RunningCount = limited(s.Running.Count)
	status.SharedCount = limited(s.Running.Shared)
	status.SparedCount = min(limited(s.Spared), status.RunningCount)
	for _, u := range s.Unmarked[:min(len(s.Unmarked), maxAccounts)] {
		pids := u.PIDs[:min(len(u.PIDs), reaper.MaxPIDs)]
		status.Unmarked = append(status.Unmarked, reaper.Unmarked{UID: u.UID, Count: limited(u.Count), PIDs: pids})
	}

	outcome = reaper.Outcome{Ended: limited(s.Ended.Count), Shared: limited(s.Ended.Shared), EndedList: s.Ended.list(now),
		Left: limited(s.Left.Count), LeftList: s.Left.list(now), Error: Clean(s.Error)}
	if s.Done {
		outcome.Done = now
	}
	return status, outcome
}

func (all Processes) list(now session.Instant) (list []procmark.Process) {
	for _, p := range all.First[:min(len(all.First), reaper.MaxListed)] {
		if p.Shared != api.SharedScope && p.Shared != api.SharedMount {
			p.Shared = ""
		}
		list = append(list, procmark.Process{PID: p.PID, UID: p.UID, Started: now.Add(-max(p.Age, 0)),
			Program: listing.Prefix(Clean(p.Program), maxProgram), Spared: p.Spared, Shared: p.Shared, Scope: Clean(p.Scope)})
	}
	return list
}

func limited(count int) int { return min(max(count, 0), maxCount) }

// Clean makes a connector's text short and printable.
func Clean(text string) string { return listing.Prefix(display.Clean(text), maxText) }
