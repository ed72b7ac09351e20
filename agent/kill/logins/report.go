// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"cmp"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Report describes processes of this host. Nodes send it to each other.
type Report struct {
	api.ProcessCounts
	List      []api.Process `json:"list,omitempty"`     // the first ones, without api.Process.Node
	Survivors api.Survivors `json:"survivors,omitzero"` // likewise
}

// reporter makes a Report.
type reporter struct {
	Report
	booted    time.Time
	unixUsers map[uint32]string
}

func newReport(clock session.Clock) *reporter {
	return &reporter{booted: clock.Wall().Add(-time.Duration(clock.Boot())), unixUsers: map[uint32]string{}}
}

// addOutcome adds what is left of a login, and perhaps also what has ended.
func (r *reporter) addOutcome(o *owner, status *reaper.Status, withEnded bool) {
	r.Lost += int(status.Lost)

	outcome := status.Outcome
	if outcome == nil {
		r.Error = "the privileged process hasn't started killing them"
		return
	}

	r.Error = cmp.Or(r.Error, outcome.Error)
	r.Left += outcome.Left
	r.describe(o, outcome.LeftList, api.OutcomeLeft)
	if withEnded {
		r.Ended += outcome.Ended
		r.Shared += outcome.Shared
		r.describe(o, outcome.EndedList, api.OutcomeEnded)
	}
}

// addRunning adds all commands of a login, for a list.
func (r *reporter) addRunning(o *owner, status *reaper.Status) {
	r.Lost += int(status.Lost)
	r.Ended += status.RunningCount
	r.describe(o, status.Running, "")
	r.addRevoked(o, status)
}

// addForecast adds what the end of a login would do.
func (r *reporter) addForecast(o *owner, status *reaper.Status) {
	r.Lost += int(status.Lost)
	r.Ended += status.RunningCount - status.SparedCount
	r.Shared += status.SharedCount

	isSpared := func(p procmark.Process) bool { return p.Spared }
	r.describe(o, slices.DeleteFunc(slices.Clone(status.Running), isSpared), api.OutcomeMatched)
	r.addSurvivors(o, status)
}

func (r *reporter) describe(o *owner, processes []procmark.Process, outcome string) {
	for _, p := range processes {
		r.List = append(r.List, r.process(o, p, outcome))
	}
}

func (r *reporter) process(o *owner, p procmark.Process, outcome string) api.Process {
	person := &o.Session.Identity
	return api.Process{
		Session: o.Session.ID, User: person.Label(), Issuer: person.Issuer, Subject: person.Subject, Service: o.Service,
		PID: p.PID, Program: strings.ToValidUTF8(p.Program, "?"), UID: p.UID, UnixUser: r.unixUser(p.UID),
		Started: r.booted.Add(time.Duration(p.Started)).Round(time.Millisecond), Outcome: outcome,
		Shared: p.Shared, Scope: p.Scope,
	}
}

func (r *reporter) unixUser(uid uint32) string {
	name, known := r.unixUsers[uid]
	if known {
		return name
	}

	name = strconv.FormatUint(uint64(uid), 10)
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
	}
	r.unixUsers[uid] = name
	return name
}

func (r *reporter) sorted(limit int) Report {
	r.List = First(r.List, limit)
	r.Survivors = FirstSurvivors(r.Survivors)
	return r.Report
}

func (r *reporter) audited() api.AuditedProcesses {
	first := r.sorted(api.MaxListed)
	return api.AuditedProcesses{ProcessCounts: first.ProcessCounts, List: first.List, Survivors: first.Survivors}
}

// First sorts processes, and returns up to limit of them: those that are left, the shared ones of an order, and then
// by person, node and age.
func First(list []api.Process, limit int) []api.Process {
	rank := func(p api.Process) int {
		switch {
		case p.Outcome == api.OutcomeLeft:
			return 0
		case p.Shared != "" && p.Outcome != "":
			return 1
		}
		return 2
	}

	slices.SortFunc(list, func(a, b api.Process) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.User, b.User), cmp.Compare(a.Node, b.Node),
			a.Started.Compare(b.Started), cmp.Compare(a.PID, b.PID))
	})
	return list[:min(len(list), limit)]
}
