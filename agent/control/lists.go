// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/stall"
)

// Services lists the services by name.
func (c *Client) Services(ctx context.Context) (list []api.ServiceInfo, err error) {
	return list, c.anyNode(ctx, api.AdminView).get(ctx, "/v1/services", nil, &list)
}

// Sessions lists the live sessions of a subject, newest first, and with all also those that ended recently. An empty subject means
// all subjects.
func (c *Client) Sessions(ctx context.Context, subject string, all bool) (list []api.SessionInfo, err error) {
	q := url.Values{"subject": {subject}, "all": {strconv.FormatBool(all)}}
	return list, c.anyNode(ctx, api.AdminView).get(ctx, "/v1/sessions", q, &list)
}

// Orders of lists.
const (
	SortByLeft    = "left"    // the sessions that end soonest first; by default, the newest are first
	SortByTraffic = "traffic" // the connections that have moved the most data first; by default, the oldest are first
)

// Filter selects a part of a list for a screen.
type Filter struct {
	Text  string // in the user, the services or the addresses
	Sort  string
	Limit int
}

// FindSessions returns the first live sessions that a filter selects, and how many there are.
func (c *Client) FindSessions(ctx context.Context, f Filter) (list []api.SessionInfo, total int, err error) {
	return find[api.SessionInfo](ctx, c.anyNode(ctx, api.AdminView), "/v1/sessions", f)
}

// FindConnections returns the first live connections that a filter selects, and how many there are.
func (c *Client) FindConnections(ctx context.Context, f Filter) (list []api.ConnectionInfo, total int, err error) {
	return find[api.ConnectionInfo](ctx, c, "/v1/connections", f)
}

func find[T any](ctx context.Context, c *Client, path string, f Filter) (list []T, total int, err error) {
	ctx, cancel := stall.WithHTTPTimeout(ctx, queryTimeout)
	defer cancel()
	q := url.Values{"filter": {f.Text}, "sort": {f.Sort}, "limit": {strconv.Itoa(f.Limit)}}
	resp, err := c.send(ctx, http.MethodGet, path+"?"+q.Encode(), nil)
	if err != nil {
		return nil, 0, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(&list); err != nil {
		return nil, 0, c.explain(fmt.Errorf("read response: %w", err))
	}
	total, err = strconv.Atoi(resp.Header.Get(api.HeaderTotal))
	return list, total, err
}

// Session returns one session by its ID or a unique prefix of it.
func (c *Client) Session(ctx context.Context, prefix string) (si api.SessionInfo, err error) {
	return si, c.anyNode(ctx, api.AdminView).get(ctx, "/v1/sessions/"+url.PathEscape(prefix), nil, &si)
}

// ConnectionFilter selects connections. Empty fields match all.
type ConnectionFilter struct {
	Session, Service, Subject string
	Node                      string // only for ClusterConnections
}

// Connections lists live connections, oldest first.
func (c *Client) Connections(ctx context.Context, f ConnectionFilter) (list []api.ConnectionInfo, err error) {
	q := url.Values{"session": {f.Session}, "service": {f.Service}, "subject": {f.Subject}}
	return list, c.get(ctx, "/v1/connections", q, &list)
}

// ClusterConnections lists the first live connections of all nodes that both filters select. A limit of 0 means
// api.MaxClusterConnections.
func (c *Client) ClusterConnections(ctx context.Context, of ConnectionFilter,
	f Filter) (api.ClusterConnections, error) {
	q := url.Values{"session": {of.Session}, "service": {of.Service}, "subject": {of.Subject},
		"filter": {f.Text}, "sort": {f.Sort}, "node": {of.Node}}
	if f.Limit > 0 {
		q.Set("limit", strconv.Itoa(f.Limit))
	}
	var res api.ClusterConnections
	err := c.anyNode(ctx, api.AdminView).get(ctx, "/v1/cluster/connections", q, &res)
	return res, err
}

// ClusterSessions lists sessions as Sessions and FindSessions do, with their connections on all nodes.
func (c *Client) ClusterSessions(ctx context.Context, subject string, all bool, f Filter) (api.ClusterSessions, error) {
	q := url.Values{"subject": {subject}, "all": {strconv.FormatBool(all)}, "filter": {f.Text}, "sort": {f.Sort}}
	if f.Limit > 0 {
		q.Set("limit", strconv.Itoa(f.Limit))
	}

	var res api.ClusterSessions
	err := c.anyNode(ctx, api.AdminView).get(ctx, "/v1/cluster/sessions", q, &res)
	return res, err
}

// Processes lists what people have started through SSH, on all nodes.
func (c *Client) Processes(ctx context.Context, q api.ProcessQuery) (api.ProcessList, error) {
	var list api.ProcessList
	query := url.Values{"subject": {q.Subject}, "service": {q.Service}, "node": {q.Node}}
	if q.Revoked {
		query.Set("revoked", "true")
	}
	err := c.anyNode(ctx, api.AdminView).get(ctx, "/v1/processes", query, &list)
	return list, err
}

// Keep tells the agent that root is about to start a program which no order will end. It works only on the control
// socket.
func (c *Client) Keep(ctx context.Context, req api.KeepRequest) error {
	return c.post(ctx, "/v1/keep", req, &struct{}{})
}
