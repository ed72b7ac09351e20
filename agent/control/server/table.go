// SPDX-License-Identifier: Apache-2.0

package server

import (
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Agent has what a TableView can't read from the table.
type Agent interface {
	// Services returns the services without their numbers of connections.
	Services() []api.ServiceInfo
	// Status returns the status without the numbers of sessions and connections.
	Status() api.Status
}

// TableView implements View with the session table.
type TableView struct {
	Table *session.Table
	Clock session.Clock
	Agent Agent
}

// Services implements server.View.
func (v *TableView) Services() []api.ServiceInfo {
	counts := v.Table.ByService()
	list := v.Agent.Services()
	for i, s := range list {
		if name, _ := api.SplitService(s.Name); s.Connector != "" {
			list[i].Connections = counts[s.Name]
		} else if !s.Remote {
			list[i].Connections = counts[name]
		}
	}
	return list
}

// Sessions implements server.View.
func (v *TableView) Sessions(prefix string) []api.SessionInfo {
	return v.describe(v.Table.Select(session.Selector{All: true, ID: prefix}, true))
}

// List implements server.View.
func (v *TableView) List(l session.List) (first []api.SessionInfo, total int) {
	entries, total := v.Table.List(l)
	return v.describe(entries), total
}

func (v *TableView) describe(entries []session.Entry) []api.SessionInfo {
	list := make([]api.SessionInfo, len(entries))
	for i, e := range entries {
		list[i] = v.Session(e.Session, e.Conns)
	}
	return list
}

// Session describes a session with its connections.
func (v *TableView) Session(s session.Session, conns []*session.Connection) api.SessionInfo {
	info := api.SessionInfo{
		ID: s.ID, Identity: s.Identity, Key: s.Key, Method: s.Method, Created: s.Created, Deadline: s.Deadline,
		IdleTimeout: api.Seconds(s.IdleTimeout), BindAddrs: s.BindAddrs, Connections: len(conns), State: api.StateLive, Ended: s.Ended,
		Creator: s.Creator, Applications: s.Applications,
	}
	if len(conns) > 0 {
		info.Services = map[string]int{}
	}
	for _, c := range conns {
		info.Services[c.Service]++
		if from := c.Source.Addr().Unmap(); !slices.Contains(info.Sources, from) {
			info.Sources = append(info.Sources, from)
		}
		info.BytesFromClient += c.Activity.BytesFromClient.Load()
		info.BytesFromUpstream += c.Activity.BytesFromUpstream.Load()
	}
	if len(conns) > 0 {
		s = v.Table.WithActivity(s)
	}
	now := v.Clock.Boot()
	if s.Ended != nil {
		info.State = api.StateEnded
		return info
	}
	info.Left = api.Seconds(max(s.UsableUntil().Sub(now), 0))
	if s.IdleUntil != 0 {
		info.IdleLeft = api.Seconds(max(s.IdleUntil.Sub(now), 0))
	}
	return info
}

// Connections implements server.View.
func (v *TableView) Connections() []api.ConnectionInfo {
	var list []api.ConnectionInfo
	entries, _ := v.Table.List(session.List{Ended: true, InUse: true})
	for _, e := range entries {
		for _, c := range e.Conns {
			info := kill.DescribeConnection(v.Clock, e.Session, c)
			info.Activity = v.activity(e.Session, c)
			list = append(list, info)
		}
	}
	return list
}

func (v *TableView) activity(s session.Session, c *session.Connection) *api.ConnectionActivity {
	a := &api.ConnectionActivity{Ignored: c.Activity.Ignored, Watched: c.Activity.Watched()}
	last := v.Table.ActivityOf(s, c)
	if last == 0 {
		return a
	}

	idle := v.Clock.Boot().Sub(last)
	a.Last = v.Clock.Wall().Add(-idle)
	if s.Ended == nil && !a.Ignored {
		a.IdleLeft = api.Seconds(max(s.IdleTimeout-idle, 0))
	}
	return a
}

// Status implements server.View.
func (v *TableView) Status() api.Status {
	s := v.Agent.Status()
	s.Sessions, s.Connections = v.Table.Count(), v.Table.Connections()
	s.Grants = len(api.GrantsInForce(v.Table.Grants(), v.Clock.Wall()))
	return s
}
