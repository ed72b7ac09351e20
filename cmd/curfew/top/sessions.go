// SPDX-License-Identifier: Apache-2.0

package top

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// entry is a row of the sessions page: a session, or a person with several. One row stands for both a person and the
// person's only session.
type entry struct {
	api.SessionInfo                   // of a person: the first
	all             []api.SessionInfo // the sessions of a person; nil in the row of a session
	below           bool              // the row of its person is above it
	provider        string            // follows the name of a person with a namesake
}

func (e entry) name() string { return e.Identity.Label() + e.provider }

// person identifies a user.
type person struct{ issuer, subject string }

func (e entry) person() person { return person{e.Identity.Issuer, e.Identity.Subject} }

// same reports whether two rows are about the same session, or the same person.
func (e entry) same(other entry) bool {
	if e.all != nil || other.all != nil {
		return e.all != nil && other.all != nil && e.person() == other.person()
	}
	return e.ID == other.ID
}

// request returns the kill of what the row stands for.
func (e entry) request() api.KillRequest {
	if e.all != nil {
		return api.KillRequest{Issuer: e.Identity.Issuer, Subject: e.Identity.Subject}
	}
	return api.KillRequest{Session: e.ID.String()}
}

// byPerson returns the rows of sessions. People are in the order of their first sessions.
func byPerson(sessions []api.SessionInfo) (rows []entry) {
	var order []person
	of := map[person][]api.SessionInfo{}
	for _, s := range sessions {
		who := entry{SessionInfo: s}.person()
		if of[who] == nil {
			order = append(order, who)
		}
		of[who] = append(of[who], s)
	}
	names := cli.NamesakesInSessions(sessions)
	for _, who := range order {
		provider := names.Suffix(of[who][0].Identity.Label(), who.issuer)
		several := len(of[who]) > 1
		if several {
			rows = append(rows, entry{SessionInfo: of[who][0], all: of[who], provider: provider})
		}
		for _, s := range of[who] {
			rows = append(rows, entry{SessionInfo: s, below: several, provider: provider})
		}
	}
	return rows
}

func (m *model) sessionTable() *table {
	t := &table{width: m.width, total: m.total, empty: "no one is signed in",
		columns: []column{{"WHO", 20}, {"CONNECTED TO", 0}, {"TIME LEFT", 25}, {"RATE", 11}, {"GROUPS", 16}, {"FROM", 16}}}
	for _, e := range m.people {
		who, groups := e.name(), groupsCell(e.Identity.Groups)
		if e.provider != "" {
			t.widenFor(who)
		}
		if e.all != nil {
			t.add(plain, who, listing.Count(len(e.all), "session"), "", "", groups, "")
			continue
		}
		if e.below {
			who, groups = "  "+e.ID.Short()+" "+e.Method, ""
		}
		var services, sources []string
		for _, name := range slices.Sorted(maps.Keys(e.Services)) {
			services = append(services, fmt.Sprintf("%s %d", name, e.Services[name]))
		}
		for _, a := range e.Sources {
			sources = append(sources, a.String())
		}
		style, r := plain, m.sessionRates.perSecond[e.ID]
		if e.EndsIn().Duration() < session.WarnBefore {
			style = warning
		}
		t.add(style, who, cmp.Or(strings.Join(services, ", "), "-"), timeLeft(&e.SessionInfo),
			rate(r.in+r.out), groups, strings.Join(sources, ", "))
	}
	return t
}

// groupsCell returns the names of a few groups, or the number of many.
func groupsCell(groups []string) string {
	if len(groups) > 5 {
		return listing.Count(len(groups), "group")
	}
	return strings.Join(groups, ", ")
}

// findSessions adds the sessions to a snapshot.
func (s *snapshot) findSessions(ctx context.Context, agent Agent, f control.Filter) error {
	res, err := agent.ClusterSessions(ctx, "", false, f)
	s.sessions = res.Infos()
	s.total = res.Total
	s.missing = res.Missing()
	return err
}
