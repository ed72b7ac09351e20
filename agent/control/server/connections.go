// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// connectionQuery selects and orders connections. Nodes send it to each other in JSON.
type connectionQuery struct {
	Session session.ID `json:"session,omitzero"`
	Service string     `json:"service,omitempty"`
	Subject string     `json:"subject,omitempty"`
	Text    string     `json:"text,omitempty"` // in lower case
	Sort    string     `json:"sort,omitempty"`
	Limit   int        `json:"limit"` // 0: all
	// Sum asks for the use of each session in place of single connections. Of selects the sessions; empty: all.
	Sum bool         `json:"sum,omitempty"`
	Of  []session.ID `json:"of,omitempty"`

	OwnService bool `json:"own_service,omitempty"` // as in api.KillRequest

	node string // only the asking node looks at it
}

// connectionAnswer is the answer of a node to a connectionQuery.
type connectionAnswer struct {
	Connections []api.ConnectionInfo `json:"connections"`
	Total       int                  `json:"total"`
	Uses        []use                `json:"uses,omitempty"` // for Sum; Total still counts connections
}

// connectionQueryOf reads the parameters of a request. Session, service, node and subject select. Filter selects
// those with a text in their user's names or groups, session, service or source. With sort=traffic, the busiest come
// first instead of the oldest. Limit is their maximum number.
func (s *Server) connectionQueryOf(r *http.Request) (q connectionQuery, err error) {
	q = connectionQuery{Service: r.FormValue("service"), Subject: r.FormValue("subject"),
		Text: filterText(r.FormValue("filter")), Sort: r.FormValue("sort")}
	if q.Limit, err = limitOf(r); err != nil {
		return q, err
	}
	q.OwnService = s.meansOwn(q.Service)
	if q.Service, q.node, err = s.placeLive(q.Service, r.FormValue("node")); err != nil {
		return q, err
	}
	if prefix := r.FormValue("session"); prefix != "" {
		of, err := s.find(prefix)
		if err != nil {
			return q, err
		}
		q.Session = of.ID
	}
	return q, nil
}

// connections lists the live connections of this node.
func (s *Server) connections(r *http.Request) (any, error) {
	q, err := s.connectionQueryOf(r)
	if err != nil {
		return nil, err
	}
	var found connectionAnswer
	if q.node == "" || strings.EqualFold(q.node, s.node()) {
		found = q.run(s.cfg.View)
	}
	return part{orEmpty(found.Connections), found.Total}, nil
}

// run returns the connections of this node that a query selects.
func (q connectionQuery) run(view View) connectionAnswer {
	theirs := map[session.ID]bool{}
	if q.Subject != "" {
		sessions, _ := view.List(session.List{Ended: true, InUse: true, Subject: q.Subject})
		for _, info := range sessions {
			theirs[info.ID] = true
		}
	}

	userHasText := map[session.ID]bool{}
	if q.Text != "" {
		sessions, _ := view.List(session.List{Ended: true, InUse: true, Text: q.Text})
		for _, info := range sessions { // it also has those with the text in any of their connections
			userHasText[info.ID] = info.Identity.Contains(q.Text)
		}
	}

	list := slices.DeleteFunc(view.Connections(), func(c api.ConnectionInfo) bool {
		return !q.Session.IsZero() && c.Session != q.Session ||
			q.Service != "" && !servicename.Matches(c.Service, q.Service) ||
			q.OwnService && servicename.Host(c.Service) != "" ||
			q.Subject != "" && c.Subject != q.Subject && !theirs[c.Session] ||
			q.Text != "" && !userHasText[c.Session] && !strings.Contains(
				strings.ToLower(fmt.Sprintln(c.Subject, c.User, c.Session, c.Service, c.Source)), q.Text)
	})
	slices.SortFunc(list, q.compare)
	total := len(list)
	if q.Limit > 0 {
		list = list[:min(q.Limit, total)]
	}
	return connectionAnswer{Connections: list, Total: total}
}

func (q connectionQuery) compare(a, b api.ConnectionInfo) (order int) {
	if q.Sort == control.SortByTraffic {
		order = cmp.Compare(b.BytesFromClient+b.BytesFromUpstream, a.BytesFromClient+a.BytesFromUpstream)
	}
	return cmp.Or(order, a.Opened.Compare(b.Opened), cmp.Compare(a.ID, b.ID))
}

// bounded returns the query with a limit that a list of all nodes allows.
func (q connectionQuery) bounded() connectionQuery {
	if q.Limit < 1 || q.Limit > api.MaxClusterConnections {
		q.Limit = api.MaxClusterConnections
	}
	return q
}

// clusterConnections lists the live connections of all nodes. Without a cluster, they are those of this node.
func (s *Server) clusterConnections(r *http.Request) (any, error) {
	q, err := s.connectionQueryOf(r)
	if err != nil {
		return nil, err
	}
	q = q.bounded()
	res := api.ClusterConnections{Connections: []api.NodeConnection{}}
	add := func(node string, found connectionAnswer) {
		if q.node != "" && !strings.EqualFold(q.node, node) {
			return
		}
		for _, c := range found.Connections {
			res.Connections = append(res.Connections, api.NodeConnection{ConnectionInfo: c, Node: node})
		}
		slices.SortFunc(res.Connections, func(a, b api.NodeConnection) int {
			return cmp.Or(q.compare(a.ConnectionInfo, b.ConnectionInfo), cmp.Compare(a.Node, b.Node))
		})
		res.Connections, res.Total = res.Connections[:min(q.Limit, len(res.Connections))], res.Total+found.Total
	}
	add(s.node(), q.run(s.cfg.View))
	res.Silent = s.askOthers(r.Context(), q, add)
	res.KeepNode(q.node)
	return res, nil
}

// askAboutConnections waits less than the ten seconds of a command, which should still get the other nodes' lists.
var askAboutConnections = fanout.Question[connectionQuery, connectionAnswer]{Kind: fanout.KindConnections,
	Timeout: 3 * time.Second, WhileMoving: 8 * time.Second, Shorten: (*connectionAnswer).shorten}

// askOthers calls use for one answer after the other. It returns the sorted names of the running members without one.
func (s *Server) askOthers(ctx context.Context, q connectionQuery, use func(string, connectionAnswer)) (silent []string) {
	for r := range askAboutConnections.Ask(ctx, s.cfg.Fanout, s.cfg.Fanout.Members.Others(), q) {
		if r.Err == nil {
			use(r.Name, r.Answer)
		} else if !r.Stopped() {
			silent = append(silent, r.Name)
		}
	}

	slices.Sort(silent)
	return silent
}

func (s *Server) answerConnections(_ context.Context, _ roster.ID, q connectionQuery) (connectionAnswer, error) {
	if q.Sum {
		return q.uses(s.cfg.View), nil
	}
	return q.bounded().run(s.cfg.View), nil
}

// shorten leaves out the last connections or sessions.
func (a *connectionAnswer) shorten() bool {
	return listing.DropQuarter(&a.Connections)+listing.DropQuarter(&a.Uses) > 0
}
