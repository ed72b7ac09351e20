// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill/hostlogins"
	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// maxNamed limits the connectors in one message.
const maxNamed = 5

// Report describes processes on this host, and on the hosts that this node reaches through connectors. Nodes
// send it to each other.
type Report struct {
	api.ProcessCounts
	List      []api.Process `json:"list,omitempty"`     // the first ones, without api.Process.Node
	Survivors api.Survivors `json:"survivors,omitzero"` // likewise
	Silent    []string      `json:"silent,omitempty"`   // the first connectors that Error is about
	// Untracked has the keys of the services for connectors through which the users had untracked logins.
	Untracked []string `json:"untracked,omitempty"`
}

// reporter makes a Report.
type reporter struct {
	Report
	booted    time.Time
	unixUsers map[uint32]string

	failures map[string]error // by connector
	lost     map[string]bool  // likewise
}

func newReport(clock session.Clock) *reporter {
	return &reporter{booted: clock.Wall().Add(-time.Duration(clock.Boot())), unixUsers: map[uint32]string{},
		failures: map[string]error{}, lost: map[string]bool{}}
}

// isReached reports whether a login's host has answered. Otherwise it adds that host to the report.
func (r *reporter) isReached(s *status) bool {
	switch {
	case s.isLost:
		r.lost[s.connector] = true
	case s.failure != nil:
		r.failures[s.connector] = s.failure
	}
	return !s.isLost && s.failure == nil
}

// addOutcome adds what is left of a login, and perhaps also what has ended.
func (r *reporter) addOutcome(o *owner, status *status, withEnded bool) {
	if !r.isReached(status) {
		return
	}
	r.Lost += int(status.Lost)

	outcome := status.Outcome
	if outcome == nil {
		r.Error = "the privileged process hasn't started killing them"
		return
	}

	switch {
	case status.connector == "":
		r.Error = cmp.Or(r.Error, outcome.Error)
	case outcome.Error != "" || outcome.Done == 0 && outcome.Left == 0:
		r.failures[status.connector] = errors.New(cmp.Or(outcome.Error, "it hasn't confirmed that none are left"))
	}
	r.Left += outcome.Left
	r.describe(o, status, outcome.LeftList, api.OutcomeLeft)
	if withEnded {
		r.Ended += outcome.Ended
		r.Shared += outcome.Shared
		r.describe(o, status, outcome.EndedList, api.OutcomeEnded)
	}
}

// addRunning adds all commands of a login, for a list.
func (r *reporter) addRunning(o *owner, status *status) {
	r.Lost += int(status.Lost)
	r.Ended += status.RunningCount
	r.describe(o, status, status.Running, "")
	r.addRevoked(o, status)
}

// addForecast adds what the end of a login would do.
func (r *reporter) addForecast(o *owner, status *status) {
	r.Lost += int(status.Lost)
	r.Ended += status.RunningCount - status.SparedCount
	r.Shared += status.SharedCount

	isSpared := func(p procmark.Process) bool { return p.Spared }
	r.describe(o, status, slices.DeleteFunc(slices.Clone(status.Running), isSpared), api.OutcomeMatched)
	r.addSurvivors(o, status)
}

func (r *reporter) describe(o *owner, status *status, processes []procmark.Process, outcome string) {
	for _, p := range processes {
		r.List = append(r.List, r.process(o, status, p, outcome))
	}
}

func (r *reporter) process(o *owner, status *status, p procmark.Process, outcome string) api.Process {
	person := &o.Session.Identity
	return api.Process{
		Session: o.Session.ID, User: person.Label(), Issuer: person.Issuer, Subject: person.Subject, Service: o.Service,
		PID: p.PID, Program: strings.ToValidUTF8(p.Program, "?"), UID: p.UID, UnixUser: r.unixUser(status, p.UID),
		Started: r.booted.Add(time.Duration(p.Started)).Round(time.Millisecond), Outcome: outcome,
		Shared: p.Shared, Scope: p.Scope,
	}
}

func (r *reporter) unixUser(status *status, uid uint32) string {
	if status.connector != "" {
		return cmp.Or(status.unixUsers[uid], strconv.FormatUint(uint64(uid), 10))
	}

	if r.unixUsers[uid] == "" {
		r.unixUsers[uid] = hostlogins.UnixUser(uid)
	}
	return r.unixUsers[uid]
}

// addConnectors describes the connectors that haven't confirmed anything.
func (r *reporter) addConnectors() {
	if lost := slices.Sorted(maps.Keys(r.lost)); len(lost) > 0 {
		r.UnseenOn = "hosts that Curfew no longer reaches: " + listing.FirstOf(lost, maxNamed, len(lost))
	}

	names := slices.Sorted(maps.Keys(r.failures))
	r.Silent = names[:min(len(names), api.MaxListed)]

	var failures []string
	for _, name := range names[:min(len(names), maxNamed)] {
		failures = append(failures, api.ConnectorFailure+name+": "+hostlogins.Clean(r.failures[name].Error()))
	}
	if more := len(names) - maxNamed; more > 0 {
		failures = append(failures, "and "+listing.Count(more, "more connector"))
	}
	if r.Error != "" && len(failures) > 0 {
		failures = slices.Insert(failures, 0, r.Error)
	}
	r.Error = cmp.Or(strings.Join(failures, "; "), r.Error)
}

func (r *reporter) sorted(limit int) Report {
	r.addConnectors()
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
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.User, b.User), cmp.Compare(a.Host(), b.Host()),
			a.Started.Compare(b.Started), cmp.Compare(a.PID, b.PID))
	})
	return list[:min(len(list), limit)]
}
