// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"fmt"
	"maps"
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

// routeTable returns all routes, by their patterns. The comment above each is its text in docs/reference/api.md.
func (s *Server) routeTable() map[string]route {
	table := map[string]route{
		// Returns the [api.Caller].
		"GET /v1/me": {"", answer(s.me)},
		// Returns the [api.Status] of this node.
		"GET /v1/status": {api.AdminView, answer(s.status)},
		// Lists the services of all nodes, each a [api.ServiceInfo].
		"GET /v1/services": {api.AdminView, answer(s.services)},
		// Lists the live sessions, newest first, each a [api.SessionInfo] with the connections of this node. Query:
		// `subject`, `filter` (any text), `all=true` (also recently ended ones), `sort=left`, `limit`.
		"GET /v1/sessions": {api.AdminView, answer(s.sessions)},
		// Returns one [api.SessionInfo].
		"GET /v1/sessions/{id}": {api.AdminView, answer(s.session)},
		// Creates a session without a sign-in. Takes [api.CreateSessionRequest], returns [api.CreateSessionResult].
		"POST /v1/sessions": {api.AdminSessions, answer(s.create)},
		// Lists the connections of this node, oldest first, each a [api.ConnectionInfo]. Query: `session`, `service`,
		// `subject`, `filter`, `sort=traffic`, `limit`.
		"GET /v1/connections": {api.AdminView, answer(s.connections)},
		// Returns one [api.Event] a line. Query: `since` (a `seq`), `follow=true`, `keep_alive=true` (a quiet stream
		// gets spaces before its next line). If an upgrade ends the stream, it has the trailer `Curfew-Ask-Again`: ask
		// with the last `seq`.
		"GET /v1/events": {api.AdminView, s.events},
		// Returns the newest audit records, as [api.AuditResult]. Query: the fields of [api.AuditQuery].
		"GET /v1/audit": {api.AdminView, answer(s.audit)},
		// Ends sessions, or one connection. Takes [api.KillRequest], returns [api.KillResult]. The selectors `all` and
		// `where` need the role `kill-all`.
		"POST /v1/kill": {api.AdminKill, answer(s.kill)},
		// Stops reporting statements. Takes [api.ClearRequest], returns [api.ClearResult].
		"POST /v1/statements/clear": {api.AdminKill, answer(s.clearStatements)},
		// Runs a drill. Takes `{}`, returns [api.DrillResult].
		"POST /v1/drill": {api.AdminKill, answer(s.drill)},
		// Lists the locks, oldest first, each a [api.Lock].
		"GET /v1/locks": {api.AdminView, answer(s.locks)},
		// Locks a user or a group out. Takes [api.LockRequest], returns [api.KillResult].
		"POST /v1/locks": {api.AdminKill, answer(s.lock)},
		// Lifts locks. Takes [api.UnlockRequest], returns [api.UnlockResult]. The status is 404 if none matches.
		"POST /v1/unlock": {api.AdminKill, answer(s.unlock)},
		// Lists the grants in force, oldest first, each a [api.Grant]. Without the role `view`, it lists those that the
		// caller may revoke.
		"GET /v1/grants": {"", answer(s.grants)},
		// Gives a grant, if its rule `give` or `take` allows the caller. Takes [api.GrantRequest], returns
		// [api.GrantResult].
		"POST /v1/grants": {"", answer(s.grant)},
		// Revokes grants, for their holder, their givers and the role `kill`. Takes [api.RevokeRequest], returns
		// [api.RevokeResult]. After a request with `id`, the verdict is only about that grant:
		// `remaining` says whether access goes on.
		"POST /v1/grants/revoke": {"", answer(s.revoke)},
		// Lists up to five names that resemble the parameter `near`, or none if a known user has that name.
		"GET /v1/names": {api.AdminView, answer(s.names)},
		// Returns [api.ClusterInfo]. The status is 503 without a cluster.
		"GET /v1/cluster": {api.AdminView, answer(s.inCluster(s.nodes))},
		// Changes the members. Takes [api.ClusterChange], returns [api.ClusterInfo].
		"POST /v1/cluster": {api.AdminCluster, answer(s.inCluster(s.changeCluster))},
		// Makes a token for nodes. Takes [api.TokenRequest], returns [api.TokenResult].
		"POST /v1/cluster/token": {api.AdminCluster, answer(s.inCluster(s.token))},
		// Drains this node. Takes [api.DrainRequest], returns [api.DrainResult].
		"POST /v1/drain": {api.AdminCluster, answer(s.drain)},
		// Returns a [api.ProcessList]. Query: the fields of [api.ProcessQuery].
		"GET /v1/processes": {api.AdminView, answer(s.processes)},
		// Writes the audit record for `curfew keep`, and does nothing else. Takes [api.KeepRequest], returns `{}`.
		"POST /v1/keep": {roleRoot, answer(s.keep)},
		// Manages streams of security events. Takes [api.StreamsRequest], returns a list of [api.StreamInfo].
		"POST /v1/streams": {roleRoot, answer(s.streams)},
		// Begins a sign-in for `curfew doctor --sign-in`. Takes [api.TrialRequest], returns [api.Trial].
		"POST /v1/trials": {roleRoot, answer(s.beginTrial)},
		// Returns that [api.Trial].
		"GET /v1/trials/{id}": {roleRoot, answer(s.trial)},
		// Lists what the agent has tried for `curfew doctor`, each a [api.Check].
		"GET /v1/checks": {roleRoot, answer(s.checks)},
		// Returns the metrics for Prometheus.
		"GET /metrics": {roleRoot, s.cfg.Metrics.ServeHTTP},
		// Returns [api.ClusterConnections], also without a cluster. Query: as for `/v1/connections`, and `node`.
		// `limit` is at most 1,000, also by default.
		"GET /v1/cluster/connections": {api.AdminView, answer(s.clusterConnections)},
		// Returns [api.ClusterSessions]. Query: as for `/v1/sessions`.
		"GET /v1/cluster/sessions": {api.AdminView, answer(s.clusterSessions)},
		// Lists the connectors, each a [api.ConnectorInfo].
		"GET /v1/connectors": {api.AdminView, answer(s.withConnectors(s.connectors))},
		// Makes a token for connectors. Takes [api.ConnectorTokenRequest], returns [api.ConnectorTokenResult].
		"POST /v1/connectors/token": {api.AdminCluster, answer(s.withConnectors(s.connectorToken))},
		// Removes connectors, or withdraws their token. Takes [api.ConnectorRevocation], returns
		// [api.ConnectorRevocationResult].
		"POST /v1/connectors/revoke": {api.AdminCluster, answer(s.withConnectors(s.revokeConnector))},
	}

	maps.Copy(table, s.searchRoutes())
	maps.Copy(table, s.explainRoutes())
	return table
}

func (s *Server) routes() *http.ServeMux {
	mux := http.NewServeMux()
	for pattern, route := range s.routeTable() {
		mux.HandleFunc(pattern, s.needs(route.role, route.serve))
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if err := api.CheckVersion(r.URL.Path); err != nil {
			writeError(w, err)
			return
		}
		writeError(w, &api.Error{
			Code:    api.CodeNotFound,
			Message: fmt.Sprintf("there is no %s %s", r.Method, r.URL.Path),
			Hint:    "the command line tool and the agent may be of different versions",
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
		return api.SessionInfo{}, badRequest(fmt.Sprintf("%q is too short for a session", prefix),
			fmt.Sprintf("give at least %d characters of its ID", minPrefix))
	}
	found := s.cfg.View.Sessions(prefix)
	switch len(found) {
	case 0:
		return api.SessionInfo{}, &api.Error{Code: api.CodeNotFound,
			Message: fmt.Sprintf("no session %q", prefix), Hint: "list them with: curfew sessions list --all"}
	case 1:
		return found[0], nil
	}
	return api.SessionInfo{}, badRequest(fmt.Sprintf("%q is the beginning of %d sessions", prefix, len(found)),
		"give more characters of its ID")
}
