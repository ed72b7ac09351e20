// SPDX-License-Identifier: Apache-2.0

package top

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// page is an index of pages.
type page int

const (
	pageSessions page = iota
	pageConnections
	pageNodes
	pageEvents
	pageLocks
	pageServices
)

var pages = [...]string{pageSessions: "sessions", pageConnections: "connections", pageNodes: "nodes",
	pageEvents: "events", pageLocks: "locks", pageServices: "services"}

// table returns the table of the present page.
func (m *model) table() *table {
	switch m.page {
	case pageConnections:
		return m.connectionTable()
	case pageNodes:
		return m.nodeTable().matching(m.filter)
	case pageEvents:
		return m.eventTable().matching(m.filter)
	case pageLocks:
		return m.lockTable()
	case pageServices:
		return m.serviceTable()
	}
	return m.sessionTable()
}

// timeLeft returns a bar and a duration.
func timeLeft(s *api.SessionInfo) string {
	const width = 10
	left, whole, note := s.Left.Duration(), s.Deadline.Sub(s.Created), ""
	if s.IdleLeft > 0 && s.IdleLeft < s.Left {
		left, whole, note = s.IdleLeft.Duration(), s.IdleTimeout.Duration(), " if idle"
	}
	full := 0
	if whole > 0 {
		full = min(width, int(width*left/whole)+1)
	}
	return strings.Repeat("█", full) + strings.Repeat("░", width-full) + fmt.Sprintf(" %6s%s", display.Span(left), note)
}

func rate(perSecond uint64) string {
	if perSecond == 0 {
		return "-"
	}
	return display.Bytes(perSecond) + "/s"
}

func (m *model) nodeTable() *table {
	t := &table{width: m.width, empty: "this node isn't in a cluster",
		columns: []column{{"NODE", 20}, {"STATE", 11}, {"ROLE", 10}, {"SESSIONS", 9}, {"CONNECTIONS", 12},
			{"ADDRESS", 24}, {"VERSION", 0}}}
	for _, n := range m.cluster.Nodes {
		style, state := bad, n.State
		switch {
		case n.Enforces():
			style, state = plain, "enforcing"
		case n.State == api.NodeAlive && n.Ready:
			style = warning
			state = cli.DescribeEnforcement(n)
		case n.State == api.NodeAlive:
			style, state = warning, "not ready"
		case n.State == api.NodeLeft || n.State == api.NodeRemoved:
			style = quiet
		}
		t.add(style, n.Name, state, n.Role, fmt.Sprint(n.Sessions), fmt.Sprint(n.Connections), n.Address, n.Version)
	}
	return t
}

// eventTable has the newest event first.
func (m *model) eventTable() *table {
	t := &table{width: m.width, empty: "nothing has happened yet", columns: []column{{"TIME", 9}, {"EVENT", 10}, {"WHO", 16}, {"WHAT", 0}}}
	names := cli.Namesakes{}
	for _, e := range m.events {
		names.Add(e.User().Label(), e.Issuer)
	}
	for _, e := range slices.Backward(m.events) {
		style, name, reason := warning, e.Type, strings.ReplaceAll(string(e.Reason), "-", " ")
		switch e.Type {
		case api.EventSessionCreated:
			style, name = plain, "signed in"
		case api.EventSessionEnded:
			style, name = plain, "ended"
		case api.EventReload:
			style, name = plain, "reloaded"
		case api.EventConnectionRefused:
			name = "refused"
		case api.EventKill, api.EventLock, api.EventNotOver:
			style = bad
		}
		if e.By != "" && e.Type != api.EventSessionCreated {
			reason = strings.TrimSpace(reason + " by " + e.By)
		}
		who := e.User().Label()
		if provider := names.Suffix(who, e.Issuer); provider != "" {
			who += provider
			t.widenFor(who)
		}
		if who == "" && e.By == "" && e.Source.IsValid() {
			who = e.Source.Addr().String()
		}
		what := slices.DeleteFunc([]string{e.Service, reason, detailOf(e)}, func(s string) bool { return s == "" })
		t.add(style, e.Time.Local().Format(time.TimeOnly), name, who, strings.Join(what, ": "))
	}
	return t
}

var utcTime = lazy.Regexp(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ`)

// detailOf returns the text of an event, with its times in the zone of the first column.
func detailOf(e api.Event) string {
	if e.Type == api.EventSessionEnded { // it has a person's words
		return e.Detail
	}

	return utcTime().ReplaceAllStringFunc(e.Detail, func(found string) string {
		at, err := time.Parse(time.RFC3339, found)
		if err != nil {
			return found
		}
		return at.Local().Format(time.DateTime)
	})
}
