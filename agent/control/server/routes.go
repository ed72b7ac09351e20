// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// route is a handler, and the role that it needs. An empty role lets all callers pass.
type route struct {
	role  string
	serve http.HandlerFunc
}

// routeTable returns all routes, by their patterns. Package test/rules/reference describes each for the OpenAPI file.
func (s *Server) routeTable() map[string]route {
	return map[string]route{
		"GET /v1/me":                  {"", answer(s.me)},
		"GET /v1/status":              {api.AdminView, answer(s.status)},
		"GET /v1/services":            {api.AdminView, answer(s.services)},
		"GET /v1/sessions":            {api.AdminView, answer(s.sessions)},
		"GET /v1/sessions/{id}":       {api.AdminView, answer(s.session)},
		"POST /v1/sessions":           {api.AdminSessions, answer(s.create)},
		"GET /v1/connections":         {api.AdminView, answer(s.connections)},
		"GET /v1/events":              {api.AdminView, s.events},
		"GET /v1/audit":               {api.AdminView, answer(s.audit)},
		"POST /v1/kill":               {api.AdminKill, answer(s.kill)},
		"POST /v1/statements/clear":   {api.AdminKill, answer(s.clearStatements)},
		"POST /v1/drill":              {api.AdminKill, answer(s.drill)},
		"GET /v1/locks":               {api.AdminView, answer(s.locks)},
		"POST /v1/locks":              {api.AdminKill, answer(s.lock)},
		"POST /v1/unlock":             {api.AdminKill, answer(s.unlock)},
		"GET /v1/grants":              {"", answer(s.grants)},
		"POST /v1/grants":             {"", answer(s.grant)},
		"POST /v1/grants/revoke":      {"", answer(s.revoke)},
		"GET /v1/names":               {api.AdminView, answer(s.names)},
		"GET /v1/cluster":             {api.AdminView, answer(s.inCluster(s.nodes))},
		"POST /v1/cluster":            {api.AdminCluster, answer(s.inCluster(s.changeCluster))},
		"POST /v1/cluster/token":      {api.AdminCluster, answer(s.inCluster(s.token))},
		"POST /v1/drain":              {api.AdminCluster, answer(s.drain)},
		"GET /v1/processes":           {api.AdminView, answer(s.processes)},
		"POST /v1/keep":               {roleRoot, answer(s.keep)},
		"POST /v1/streams":            {roleRoot, answer(s.streams)},
		"POST /v1/trials":             {roleRoot, answer(s.beginTrial)},
		"GET /v1/trials/{id}":         {roleRoot, answer(s.trial)},
		"GET /v1/checks":              {roleRoot, answer(s.checks)},
		"GET /metrics":                {roleRoot, s.cfg.Metrics.ServeHTTP},
		"GET /v1/cluster/connections": {api.AdminView, answer(s.clusterConnections)},
		"GET /v1/cluster/sessions":    {api.AdminView, answer(s.clusterSessions)},
		"GET /v1/connectors":          {api.AdminView, answer(s.withConnectors(s.connectors))},
		"POST /v1/connectors/token":   {api.AdminCluster, answer(s.withConnectors(s.connectorToken))},
		"POST /v1/connectors/revoke":  {api.AdminCluster, answer(s.withConnectors(s.revokeConnector))},
		"GET /v1/audit/records":       {api.AdminView, answer(s.auditRecords)},
		"GET /v1/audit/accesses":      {api.AdminView, answer(s.auditAccesses)},
		"GET /v1/explain":             {api.AdminView, answer(s.explain)},
		"POST /v1/reload/trial":       {roleRoot, s.tryReload},
		"GET /v1/reload/cuts":         {roleRoot, answer(s.lastCuts)},
	}
}

// Roles returns the role that each route needs, by its pattern. It's empty if any caller may use the route, and "root"
// if only the control socket serves it.
func Roles() map[string]string {
	roles := map[string]string{}
	for pattern, route := range (&Server{cfg: Config{Metrics: http.NotFoundHandler()}}).routeTable() {
		roles[pattern] = route.role
	}
	return roles
}

func (s *Server) routes() *http.ServeMux {
	mux := http.NewServeMux()
	for pattern, route := range s.routeTable() {
		mux.HandleFunc(pattern, s.needs(route.role, withCheckedURL(route.serve)))
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if err := api.CheckVersion(r.URL.Path); err != nil {
			writeError(w, err)
			return
		}
		writeError(w, &api.Error{
			Code:    api.CodeNotFound,
			Message: fmt.Sprintf("there is no %s %s", r.Method, r.URL.Path),
			Hint:    "the command-line tool and the agent may be different versions",
		})
	})
	return mux
}

func (s *Server) me(r *http.Request) (any, error) { return callerOf(r).Caller, nil }

func (s *Server) status(*http.Request) (any, error) { return s.cfg.View.Status(), nil }

func (s *Server) services(*http.Request) (any, error) {
	list := s.cfg.View.Services()
	slices.SortFunc(list, func(a, b api.ServiceInfo) int { return cmp.Compare(a.Name, b.Name) })
	return orEmpty(list), nil
}

func (s *Server) session(r *http.Request) (any, error) { return s.find(r.PathValue("id")) }

// minPrefix is the minimum length of the beginning of an ID, against typing errors.
const minPrefix = 4

// find returns the session with an ID, or with the only ID that begins with prefix.
func (s *Server) find(prefix string) (api.SessionInfo, error) {
	prefix = strings.ToLower(prefix)
	if len(prefix) < minPrefix {
		return api.SessionInfo{}, badRequest(fmt.Sprintf("%q is too short for a session ID", prefix),
			fmt.Sprintf("give at least %d characters of the ID", minPrefix))
	}
	found := s.cfg.View.Sessions(prefix)
	switch len(found) {
	case 0:
		return api.SessionInfo{}, &api.Error{Code: api.CodeNotFound,
			Message: fmt.Sprintf("no session %q", prefix), Hint: "list them with: curfew sessions list --all"}
	case 1:
		return found[0], nil
	}
	return api.SessionInfo{}, badRequest(fmt.Sprintf("%q matches the start of %d session IDs", prefix, len(found)),
		"give more characters of the ID")
}
