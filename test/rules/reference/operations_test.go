// SPDX-License-Identifier: Apache-2.0

package reference

import (
	"net/http"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
)

// operation describes a route. The suite test/suites/programs checks each against the agent's real responses.
type operation struct {
	pattern, name string
	text          string // its first sentence is the summary

	// These are values of the types of the parameters, the request's body and the response's body, or nil.
	query, request, response any
	pending                  any    // the body with status 202
	required                 string // fields of query or request
	without                  string // fields of query that the route doesn't take
	status                   int    // of a success; default: 200
	mediaType                string // of the response; default: JSON

	group, security string
}

const administration = "administration"

var operations = slices.Concat(
	in(administration, "", accessOperations), in(administration, "", listOperations),
	in(administration, "", clusterOperations), in(administration, "", rootOperations),
	in("sign-in", "key", signInOperations), in("session", "key", sessionOperations), otherOperations)

func in(group, security string, list []operation) []operation {
	for i := range list {
		list[i].group = group
		list[i].security += " " + security
	}
	return list
}

type empty = struct{}

const agentSets = "own_service service_node"

var accessOperations = []operation{
	{pattern: "POST /v1/kill", name: "kill", request: api.KillRequest{}, response: api.KillResult{},
		text: "Terminate sessions, or one connection. The selectors `all` and `where` require the role `kill-all`."},
	{pattern: "POST /v1/locks", name: "lock", request: api.LockRequest{}, required: "reason", response: api.KillResult{},
		text: "Lock out a user or a group. A retry returns the first lock, and kills and verifies again. If the lock " +
			"matches nobody, it's still created, but the status is 404."},
	{pattern: "POST /v1/unlock", name: "unlock", request: api.UnlockRequest{}, response: api.UnlockResult{},
		text: "Lift locks. The status is 404 if none matches."},
	{pattern: "POST /v1/grants", name: "grant", request: api.GrantRequest{}, required: "who name reason",
		response: api.GrantResult{},
		text:     "Give a grant. Its rule `give` or `take` must allow the caller. A retry returns the first grant."},
	{pattern: "POST /v1/grants/revoke", name: "revoke", request: api.RevokeRequest{}, response: api.RevokeResult{},
		text: "Revoke grants. Their holder, their givers and the role `kill` may do this. After a request with `id`, the " +
			"verdict is only about that grant, and `remaining` says whether access continues."},
	{pattern: "POST /v1/sessions", name: "createSession", request: api.CreateSessionRequest{},
		required: "subject ttl_seconds key", response: api.CreateSessionResult{}, text: "Create a session without a sign-in."},
	{pattern: "POST /v1/statements/clear", name: "clearStatements", request: api.ClearRequest{},
		required: "connections reason", response: api.ClearResult{}, text: "Stop reporting statements that you have checked."},
	{pattern: "POST /v1/drill", name: "drill", request: empty{}, response: api.DrillResult{}, text: "Run a drill."},
}

type sessionQuery struct {
	Subject string `json:"subject" jsonschema_description:"Any name of the user."`
	Filter  string `json:"filter" jsonschema_description:"Text in the user's names, groups, services or addresses."`
	All     bool   `json:"all" jsonschema_description:"Include sessions that ended recently."`
	Sort    string `json:"sort" jsonschema:"enum=left" jsonschema_description:"List the sessions that expire soonest first."`
	Limit   int    `json:"limit" jsonschema:"minimum=1"`
}

type connectionQuery struct {
	Session string `json:"session" jsonschema_description:"An ID, or its first four or more characters."`
	Service string `json:"service"`
	Node    string `json:"node"`
	Subject string `json:"subject" jsonschema_description:"Any name of the user."`
	Filter  string `json:"filter" jsonschema_description:"Text in the user's names, groups, session, service or source."`
	Sort    string `json:"sort" jsonschema:"enum=traffic" jsonschema_description:"List the busiest connections first."`
	Limit   int    `json:"limit" jsonschema:"minimum=1"`
}

type eventQuery struct {
	Since     uint64 `json:"since" jsonschema_description:"The seq of the last event that you have."`
	Follow    bool   `json:"follow" jsonschema_description:"Keep sending new events."`
	KeepAlive bool   `json:"keep_alive" jsonschema_description:"While the stream is quiet, send spaces before its next line."`
}

type nameQuery struct {
	Near string `json:"near"`
}

const hasTotal = " The header `Curfew-Total` has the length of the list before `limit`."

var listOperations = []operation{
	{pattern: "GET /v1/me", name: "getCaller", response: api.Caller{}, text: "Show the caller's name and rights."},
	{pattern: "GET /v1/status", name: "getStatus", response: api.Status{}, text: "Show the status of this node."},
	{pattern: "GET /v1/services", name: "listServices", response: []api.ServiceInfo{}, text: "List the services of all nodes."},
	{pattern: "GET /v1/sessions", name: "listSessions", query: sessionQuery{}, response: []api.SessionInfo{},
		text: "List the live sessions, newest first. Their connections are those of this node." + hasTotal},
	{pattern: "GET /v1/sessions/{id}", name: "getSession", response: api.SessionInfo{},
		text: "Show a session. The first four or more characters of its ID are enough."},
	{pattern: "GET /v1/cluster/sessions", name: "listClusterSessions", query: sessionQuery{}, response: api.ClusterSessions{},
		text: "List the live sessions with their connections on all nodes."},
	{pattern: "GET /v1/connections", name: "listConnections", query: connectionQuery{}, response: []api.ConnectionInfo{},
		text: "List the connections of this node, oldest first." + hasTotal},
	{pattern: "GET /v1/cluster/connections", name: "listClusterConnections", query: connectionQuery{},
		response: api.ClusterConnections{},
		text:     "List the connections of all nodes. This also works without a cluster. `limit` is at most 1,000, also by default."},
	{pattern: "GET /v1/processes", name: "listProcesses", query: api.ProcessQuery{}, response: api.ProcessList{},
		text: "List the processes that users started through SSH."},
	{pattern: "GET /v1/locks", name: "listLocks", response: []api.Lock{}, text: "List the locks, oldest first."},
	{pattern: "GET /v1/grants", name: "listGrants", response: []api.Grant{},
		text: "List the grants in force, oldest first. Without the role `view`, it lists those that the caller may revoke."},
	{pattern: "GET /v1/names", name: "listSimilarNames", query: nameQuery{}, required: "near", response: []string{},
		text: "List up to five names that resemble a name. The list is empty if a known user has that name."},
	{pattern: "GET /v1/explain", name: "explain", query: api.ExplainQuery{}, required: "service", response: api.Explanation{},
		text: "Show who may connect to a service, or why a user may not."},
	{pattern: "GET /v1/events", name: "streamEvents", query: eventQuery{}, response: api.Event{},
		mediaType: "application/x-ndjson",
		text: "Stream this node's events. Each line has one. If an upgrade interrupts the stream, it has the trailer " +
			"`Curfew-Ask-Again`; ask again with the last `seq`."},
	{pattern: "GET /v1/audit", name: "listNewestRecords", query: api.AuditQuery{}, without: agentSets,
		response: api.AuditResult{}, text: "List the newest audit records. The default for `limit` is 10,000."},
	{pattern: "GET /v1/audit/records", name: "searchRecords", query: api.AuditSearch{}, without: agentSets,
		response: api.AuditPage{}, text: "Search the audit log. The response is one page, with 1,000 records by default."},
	{pattern: "GET /v1/audit/accesses", name: "searchAccesses", query: api.AuditSearch{},
		without: agentSets + " action by session", response: api.AccessPage{},
		text: "Search for who had access, and when. The response is one page, with 1,000 accesses by default."},
}

var clusterOperations = []operation{
	{pattern: "GET /v1/cluster", name: "getCluster", response: api.ClusterInfo{},
		text: "List the nodes. The status is 503 without a cluster."},
	{pattern: "POST /v1/cluster", name: "changeCluster", request: api.ClusterChange{}, response: api.ClusterInfo{},
		text: "Remove or promote a node, or make another change to the cluster."},
	{pattern: "POST /v1/cluster/token", name: "createNodeToken", request: api.TokenRequest{}, response: api.TokenResult{},
		text: "Create a token with which nodes join."},
	{pattern: "POST /v1/drain", name: "drain", request: api.DrainRequest{}, response: api.DrainResult{}, text: "Drain this node."},
	{pattern: "GET /v1/connectors", name: "listConnectors", response: []api.ConnectorInfo{}, text: "List the connectors."},
	{pattern: "POST /v1/connectors/token", name: "createConnectorToken", request: api.ConnectorTokenRequest{},
		required: "name", response: api.ConnectorTokenResult{}, text: "Create a token with which connectors join."},
	{pattern: "POST /v1/connectors/revoke", name: "revokeConnector", request: api.ConnectorRevocation{},
		response: api.ConnectorRevocationResult{}, text: "Remove connectors, or withdraw their token."},
}

var rootOperations = []operation{
	{pattern: "GET /metrics", name: "getMetrics", response: "", mediaType: "text/plain", text: "Show the metrics for Prometheus."},
	{pattern: "GET /v1/checks", name: "listChecks", response: []api.Check{}, text: "Run the agent's checks for `curfew doctor`."},
	{pattern: "POST /v1/trials", name: "beginTrial", request: api.TrialRequest{}, response: api.Trial{},
		text: "Begin a sign-in for `curfew doctor --sign-in`."},
	{pattern: "GET /v1/trials/{id}", name: "getTrial", response: api.Trial{}, text: "Show the state of a trial sign-in."},
	{pattern: "POST /v1/reload/trial", name: "tryReload", response: api.ReloadTrial{},
		text: "Show what a reload would do, for `curfew reload --dry-run`. The format of the request is internal."},
	{pattern: "GET /v1/reload/cuts", name: "getReloadCuts", response: api.ReloadCuts{},
		text: "Show which connections the last reload closed."},
	{pattern: "POST /v1/streams", name: "manageStreams", request: api.StreamsRequest{}, required: "transmitter do",
		response: []api.StreamInfo{}, text: "Manage streams of security events."},
	{pattern: "POST /v1/keep", name: "recordKeep", request: api.KeepRequest{}, required: "pid program", response: empty{},
		text: "Write the audit record for `curfew keep`. This has no other effect."},
}

var signInOperations = []operation{
	{pattern: "POST " + api.PathLogin, name: "beginLogin", request: api.LoginRequest{}, required: "redirect state",
		status: http.StatusCreated, response: api.LoginStarted{}, text: "Begin a sign-in in a browser."},
	{pattern: "POST " + api.PathLoginComplete, name: "completeLogin", request: api.LoginComplete{}, required: "code",
		status: http.StatusCreated, response: api.Session{}, text: "Complete a sign-in with the code that the browser brought."},
	{pattern: "POST " + api.PathLoginDevice, name: "beginDeviceLogin", request: api.DeviceRequest{},
		status: http.StatusCreated, response: api.DeviceStarted{}, text: "Begin a sign-in on another device."},
	{pattern: "POST " + api.PathDevicePoll, name: "pollDeviceLogin", request: api.DevicePoll{}, required: "login",
		status: http.StatusCreated, response: api.Session{}, pending: api.DevicePending{},
		text: "Ask whether a sign-in on another device is complete."},
	{pattern: "POST " + api.PathLoginToken, name: "loginWithToken", request: api.LoginToken{}, required: "token",
		status: http.StatusCreated, response: api.Session{}, text: "Sign in with a machine's token."},
}

type logoutQuery struct {
	Provider bool `json:"provider" jsonschema_description:"Also sign out at the provider."`
	Replaced bool `json:"replaced" jsonschema_description:"The client has a new session."`
}

type catalogQuery struct {
	Closed bool `json:"closed" jsonschema_description:"Include the services that are closed now."`
}

type accessEndsQuery struct {
	Service string `json:"service" jsonschema_description:"Only this service."`
}

type certificateQuery struct {
	Account string `json:"account" jsonschema_description:"Limit the certificate to this account."`
}

var sessionOperations = []operation{
	{pattern: "GET " + api.PathSession, name: "getOwnSession", security: "cookie", response: api.Session{},
		text: "Show your session, even if it has ended."},
	{pattern: "DELETE " + api.PathSession, name: "logout", security: "cookie", query: logoutQuery{}, response: api.LoggedOut{},
		text: "Sign out."},
	{pattern: "GET " + api.PathServices, name: "listOwnServices", security: "cookie", response: []api.Service{},
		text: "List your services at this node."},
	{pattern: "GET " + api.PathCatalog, name: "getCatalog", security: "cookie", query: catalogQuery{}, response: api.Catalog{},
		text: "List your services at all nodes."},
	{pattern: "GET " + api.PathAccessEnds, name: "listAccessEnds", query: accessEndsQuery{}, response: []api.AccessEnd{},
		text: "List when your access to services ends, earliest first. Only the node that serves a connection knows what " +
			"its policy engine decided."},
	{pattern: "POST " + api.PathSSHCertificate, name: "signSSHCertificate", query: certificateQuery{},
		request: api.SSHCertificateRequest{}, required: "service", response: api.SSHCertificate{},
		text: "Get an SSH certificate for your session's key. Ask a node that serves the service."},
	{pattern: "POST " + api.PathInput, name: "reportInput", request: api.InputReport{}, required: "service",
		response: api.InputNoted{}, text: "Report keyboard or mouse input. Send it to the node of a watched tunnel."},
	{pattern: "POST " + api.PathKeepActive, name: "keepActive", request: api.KeepActiveRequest{}, required: "service",
		response: api.KeptActive{}, text: "Keep your session active while a command runs. Ask a node that serves the service."},
	{pattern: "POST " + api.PathLostTunnels, name: "reportLostTunnels", request: api.LostTunnels{}, required: "tunnels",
		response: empty{}, text: "Report tunnels that the client lost. The agent closes those connections before it responds."},
	{pattern: "POST " + api.PathRefusal, name: "reportRefusal", request: api.RefusalReport{}, required: "service",
		response: empty{}, text: "Report that the client refused a connection. The response doesn't say what was recorded."},
	{pattern: "POST " + api.PathTunnelEnd, name: "explainTunnelEnd", request: api.TunnelEndRequest{}, required: "tunnel",
		response: api.TunnelEnd{}, text: "Ask why a tunnel was closed."},
}

type activityQuery struct {
	Active int `json:"active" jsonschema:"enum=1" jsonschema_description:"Count this request as activity."`
}

var otherOperations = []operation{
	{pattern: "GET " + api.PathInfo, name: "getAgentInfo", group: "sign-in", response: api.AgentInfo{},
		text: "Show the agent's name, providers and CA."},
	{pattern: "POST " + api.PathKill, name: "webhookKill", group: "webhooks", security: "webhook", request: api.KillSignal{},
		response: api.KillSignaled{}, text: "Terminate a user's sessions, as a webhook."},
	{pattern: "GET /.curfew/session", name: "getBrowserStatus", group: "browsers", security: "cookie",
		response: api.BrowserStatus{}, text: "Show the state of a browser's session. The hosts of web applications have this path too."},
	{pattern: "POST /.curfew/session", name: "touchBrowserSession", group: "browsers", security: "cookie",
		query: activityQuery{}, response: api.BrowserStatus{}, text: "Report a browser's activity, and show the state of its session."},
}
