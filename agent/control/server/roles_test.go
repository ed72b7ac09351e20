// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

const rootOnly = "nobody but root"

// allowed has, for each route, the roles of which one lets a person use it.
var allowed = map[string][]string{
	"GET /v1/me":                append(api.AdminRoles(), ""),
	"GET /v1/status":            {api.AdminView},
	"GET /v1/services":          {api.AdminView},
	"GET /v1/sessions":          {api.AdminView},
	"GET /v1/sessions/{id}":     {api.AdminView},
	"GET /v1/connections":       {api.AdminView},
	"GET /v1/events":            {api.AdminView},
	"GET /v1/audit":             {api.AdminView},
	"GET /v1/cluster":           {api.AdminView},
	"GET /v1/locks":             {api.AdminView},
	"GET /v1/names":             {api.AdminView},
	"POST /v1/sessions":         {api.AdminSessions},
	"POST /v1/kill":             {api.AdminKill, api.AdminKillAll},
	"POST /v1/statements/clear": {api.AdminKill, api.AdminKillAll},
	"POST /v1/drill":            {api.AdminKill, api.AdminKillAll},
	"POST /v1/locks":            {api.AdminKill, api.AdminKillAll},
	"POST /v1/unlock":           {api.AdminKill, api.AdminKillAll},
	"POST /v1/cluster":          {api.AdminCluster},
	"POST /v1/cluster/token":    {api.AdminCluster},
	"POST /v1/drain":            {api.AdminCluster},
	"GET /v1/processes":         {api.AdminView},
	"POST /v1/keep":             {rootOnly},
	"POST /v1/streams":          {rootOnly},
	"GET /v1/checks":            {rootOnly},
	"POST /v1/trials":           {rootOnly},
	"GET /v1/trials/{id}":       {rootOnly},
	"GET /metrics":              {rootOnly},

	"GET /v1/cluster/connections": {api.AdminView},
	"GET /v1/cluster/sessions":    {api.AdminView},
	"GET /v1/audit/records":       {api.AdminView},
	"GET /v1/audit/accesses":      {api.AdminView},
	"GET /v1/connectors":          {api.AdminView},
	"POST /v1/connectors/token":   {api.AdminCluster},
	"POST /v1/connectors/revoke":  {api.AdminCluster},

	// Package grants decides about these.
	"GET /v1/grants":         append(api.AdminRoles(), ""),
	"POST /v1/grants":        append(api.AdminRoles(), ""),
	"POST /v1/grants/revoke": append(api.AdminRoles(), ""),

	"GET /v1/explain":       {api.AdminView},
	"POST /v1/reload/trial": {rootOnly},
	"GET /v1/reload/cuts":   {rootOnly},
}

// refusals is a Recorder, and Locks without any.
type refusals struct{ roles []string }

func (r *refusals) RoleMissing(_ api.Caller, role, _ string) { r.roles = append(r.roles, role) }
func (r *refusals) ConfigurationChanged(api.Caller, string)  {}
func (r *refusals) Locks() []api.Lock                        { return nil }
func (r *refusals) Near(string) []string                     { return nil }
func (r *refusals) Unlock(context.Context, api.UnlockRequest, api.Caller) (api.UnlockResult, error) {
	return api.UnlockResult{}, nil
}

// nothing has empty lists.
type nothing struct {
	Search
	Work
	Grants
}

func (nothing) Newest(context.Context, api.AuditQuery) (none api.AuditResult, _ error) {
	return none, nil
}
func (nothing) Records(context.Context, api.AuditSearch) (none api.AuditPage, _ error) {
	return none, nil
}
func (nothing) Accesses(context.Context, api.AuditSearch) (none api.AccessPage, _ error) {
	return none, nil
}
func (nothing) Processes(context.Context, api.ProcessQuery) (none api.ProcessList, _ error) {
	return none, nil
}
func (nothing) List(api.Caller) []api.Grant { return nil }

// requestAs sends a request as a person with one role, or with none. It reports whether a missing role refuses it.
func requestAs(t *testing.T, f *fake, role, pattern, body string) (refused bool, status int) {
	t.Helper()
	recorded := &refusals{}
	s := newTest(Config{View: f, Actor: f, Locks: recorded, Recorder: recorded, Events: NewEvents(1), Log: discard(),
		Search: nothing{}, Work: nothing{}, Grants: nothing{}})
	method, path, _ := strings.Cut(strings.Replace(pattern, "{id}", idA.String(), 1), " ")
	answer := httptest.NewRecorder()
	s.Remote(func(*http.Request) (api.Caller, error) {
		return api.Caller{Name: "carol", Roles: strings.Fields(role)}, nil
	}).ServeHTTP(answer, httptest.NewRequest(method, path, strings.NewReader(body)))
	if refused = answer.Code == http.StatusForbidden; refused != (len(recorded.roles) == 1) {
		t.Errorf("%s as %q: status %d, and the audit trail has %v", pattern, role, answer.Code, recorded.roles)
	}
	return refused, answer.Code
}

func TestEveryRouteWithEveryRole(t *testing.T) {
	routes := slices.Sorted(maps.Keys(newTest(Config{}).routeTable()))
	if listed := slices.Sorted(maps.Keys(allowed)); !slices.Equal(routes, listed) {
		t.Fatalf("the routes are %q, and this test knows %q", routes, listed)
	}
	for _, pattern := range routes {
		for _, role := range append(api.AdminRoles(), "") {
			if refused, status := requestAs(t, &fake{}, role, pattern, ""); refused == slices.Contains(allowed[pattern], role) {
				t.Errorf("%s as %q: status %d", pattern, role, status)
			}
		}
	}
}

func TestRolesOfKills(t *testing.T) {
	for body, needsAll := range map[string]bool{
		`{"subject": "bob"}`: false, `{"group": "dba", "lock": true}`: false, `{"subject": "bob", "dry_run": true}`: false,
		`{"all": true}`: true, `{"where": "true"}`: true, `{"all": true, "dry_run": true}`: true,
	} {
		for _, role := range []string{api.AdminKill, api.AdminKillAll} {
			f := &fake{}
			refused, status := requestAs(t, f, role, "POST /v1/kill", body)
			if want := needsAll && role == api.AdminKill; refused != want || len(f.killed) == 1 == want {
				t.Errorf("%s as %s: status %d, %d kills", body, role, status, len(f.killed))
			}
		}
	}
}

func TestLocksThatCannotBeMade(t *testing.T) {
	for pattern, bodies := range map[string][]string{
		"POST /v1/locks": {`{"reason": "r"}`, `{"subject": "a", "group": "g", "reason": "r"}`, `{"subject": "a", "reason": " "}`,
			`{"subject": "a", "reason": "r", "for_seconds": -1}`, `{"subject": "a", "reason": "r", "for_seconds": 4e7}`,
			`{"subject": "\u0001group:dba", "reason": "r"}`, `{"group": "` + strings.Repeat("g", 2000) + `", "reason": "r"}`},
		"POST /v1/kill": {`{"all": true, "lock": true}`, `{"service": "db", "lock": true}`,
			`{"subject": "a", "lock_for_seconds": 1}`,
			`{"issuer": "i"}`, `{"issuer": "i", "subject": "a", "group": "g"}`, `{"issuer": "i", "subject": "a", "lock": true}`,
			`{"issuer": "\u0001lock:a", "subject": "a"}`,
			`{"subject": "a", "where": "true", "lock": true}`, `{"subject": "\u0001name:"}`},
		"POST /v1/unlock": {`{}`, `{"id": "a", "subject": "b"}`},
	} {
		for _, body := range bodies {
			f := &fake{}
			if _, status := requestAs(t, f, api.AdminKillAll, pattern, body); status != http.StatusBadRequest ||
				len(f.killed) > 0 {
				t.Errorf("%s %.60s: status %d", pattern, body, status)
			}
		}
	}
}

func TestRoutesWithoutARoleIdentifyTheCallerAgain(t *testing.T) {
	for _, path := range []string{"/v1/grants", "/v1/grants/revoke"} {
		body := strings.NewReader("{}")
		killedMeanwhile := func(*http.Request) (api.Caller, error) {
			if body.Len() == 0 {
				return api.Caller{}, &api.Error{Code: api.CodeUnauthenticated, Message: "the session has ended"}
			}
			return api.Caller{Name: "bob", MayGive: []string{"prod"}}, nil
		}

		answer := httptest.NewRecorder()
		s := newTest(Config{View: &fake{}, Events: NewEvents(1), Log: discard()})
		s.Remote(killedMeanwhile).ServeHTTP(answer, httptest.NewRequest("POST", path, body))
		if answer.Code != http.StatusUnauthorized {
			t.Errorf("%s: status %d: %s", path, answer.Code, answer.Body)
		}
	}
}
