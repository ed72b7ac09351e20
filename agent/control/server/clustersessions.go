// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/netip"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// maxNamedSessions is how many sessions a query names. For a longer list, it asks about all.
const maxNamedSessions = 1000

// use sums up the connections of a session at one node.
type use struct {
	Session      session.ID     `json:"session"`
	Services     map[string]int `json:"services"` // the number of connections to each
	Sources      []netip.Addr   `json:"sources"`
	FromClient   uint64         `json:"from_client"`
	FromUpstream uint64         `json:"from_upstream"`
	IdleLeft     api.Seconds    `json:"idle_left_seconds,omitzero"` // the longest of the connections
}

// usesOf sums up connections by session.
func usesOf(connections []api.ConnectionInfo) (uses []use) {
	index := map[session.ID]int{}
	for _, c := range connections {
		i, known := index[c.Session]
		if !known {
			i = len(uses)
			index[c.Session] = i
			uses = append(uses, use{Session: c.Session, Services: map[string]int{}})
		}

		u := &uses[i]
		u.Services[c.Service]++
		u.Sources = withSources(u.Sources, c.Source.Addr().Unmap())
		u.FromClient += c.BytesFromClient
		u.FromUpstream += c.BytesFromUpstream
		u.IdleLeft = max(u.IdleLeft, c.KnownActivity().IdleLeft)
	}
	return uses
}

func withSources(list []netip.Addr, more ...netip.Addr) []netip.Addr {
	for _, source := range more {
		if !slices.Contains(list, source) {
			list = append(list, source)
		}
	}
	return list
}

func (u use) connections() (n int) {
	for _, count := range u.Services {
		n += count
	}
	return n
}

// addTo adds the use at a node to a session.
func (u use) addTo(s *api.ClusterSession, node string) {
	if s.Services == nil {
		s.Services = map[string]int{}
	}
	for name, count := range u.Services {
		s.Services[name] += count
	}

	s.Connections += u.connections()
	s.Sources = withSources(s.Sources, u.Sources...)
	s.BytesFromClient += u.FromClient
	s.BytesFromUpstream += u.FromUpstream
	s.Nodes = append(s.Nodes, node)
	if s.Ended == nil {
		s.IdleLeft = max(s.IdleLeft, u.IdleLeft)
	}
}

// uses answers a query with Sum.
func (q connectionQuery) uses(view View) connectionAnswer {
	q.Limit = 0
	connections := q.run(view).Connections

	if len(q.Of) > 0 {
		named := map[session.ID]bool{}
		for _, id := range q.Of {
			named[id] = true
		}
		connections = slices.DeleteFunc(connections, func(c api.ConnectionInfo) bool { return !named[c.Session] })
	}

	return connectionAnswer{Uses: usesOf(connections), Total: len(connections)}
}

// clusterSessions lists sessions as the method sessions does, with their connections on all nodes.
func (s *Server) clusterSessions(r *http.Request) (any, error) {
	l, err := sessionListOf(r)
	if err != nil {
		return nil, err
	}

	if l.Text != "" { // a service or an address can match on another node alone
		matching := map[session.ID]bool{}
		s.askUses(r.Context(), connectionQuery{Text: l.Text}, func(_ string, u use) { matching[u.Session] = true })
		l.Also = &matching
	}
	own, total := s.cfg.View.List(l)

	self := s.node()
	sessions := make([]api.ClusterSession, len(own))
	byID := make(map[session.ID]*api.ClusterSession, len(own))
	for i, info := range own {
		sessions[i].SessionInfo = info
		if info.Connections > 0 {
			sessions[i].Nodes = []string{self}
		}
		byID[info.ID] = &sessions[i]
	}

	var res api.ClusterSessions
	if len(own) > 0 || l.Text != "" {
		var q connectionQuery
		if len(own) <= maxNamedSessions {
			q.Of = slices.Collect(maps.Keys(byID))
		}
		res = s.askUses(r.Context(), q, func(node string, u use) {
			if listed := byID[u.Session]; listed != nil {
				u.addTo(listed, node)
			}
		})
	}

	for _, listed := range sessions {
		slices.Sort(listed.Nodes)
	}
	if l.Soonest { // other nodes can have newer activity
		slices.SortStableFunc(sessions, func(a, b api.ClusterSession) int { return cmp.Compare(a.EndsIn(), b.EndsIn()) })
	}
	res.Sessions = sessions
	res.Total = total
	return res, nil
}

// askUses calls add for each use at the other nodes. The result only says which nodes are missing.
func (s *Server) askUses(ctx context.Context, q connectionQuery, add func(node string, u use)) (res api.ClusterSessions) {
	q.Sum = true
	res.Silent = s.askOthers(ctx, q, func(node string, found connectionAnswer) {
		counted := 0
		for _, u := range found.Uses {
			counted += u.connections()
			add(node, u)
		}
		if counted < found.Total {
			res.Partial = append(res.Partial, node)
		}
	})

	slices.Sort(res.Partial)
	return res
}
