// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

var jobs = []api.Process{{Node: "db1", Program: "sleep", UnixUser: "ann"}}

// sshHost is an agent whose kills and audit records have processes.
type sshHost struct {
	fake
	Search
	Work
}

func (*sshHost) Kill(context.Context, api.KillRequest, api.Caller) (api.KillResult, error) {
	return api.KillResult{DryRun: true, Processes: api.ProcessCounts{Ended: 1}, ProcessList: jobs}, nil
}

func (*sshHost) Records(context.Context, api.AuditSearch) (api.AuditPage, error) {
	records := []api.AuditRecord{
		{Action: api.AuditSignIn},
		{Processes: &api.AuditedProcesses{Ended: 1, Shared: 1, List: jobs}},
		{Processes: &api.AuditedProcesses{Survivors: api.Survivors{Unmarked: []api.UnmarkedProcesses{{Service: "box"}}}}},
	}
	return api.AuditPage{Records: records, More: true, Next: "older"}, nil
}

func (*sshHost) Processes(context.Context, api.ProcessQuery) (api.ProcessList, error) {
	return api.ProcessList{Revoked: []api.RevokedUser{{User: "bob", Processes: 2, Command: "curfew kill"}}}, nil
}

func TestOnlyTheDashboardGetsTextsAboutProcesses(t *testing.T) {
	host := &sshHost{}
	server := newTest(Config{View: host, Actor: host, Search: host, Work: host, Log: discard()})
	gateway := server.Remote(func(*http.Request) (api.Caller, error) {
		return api.Caller{Name: "carol", Roles: []string{api.AdminView, api.AdminKill}}, nil
	})

	for route, texts := range map[string][]string{
		"POST /v1/kill": {
			`"process_forecast":"Processes started over SSH: 1 would end."`,
			`"process_lines":["sleep as ann on db1: 1"]`,
		},
		"GET /v1/processes": {
			`"process_notes":["bob still has 2 processes after the provider revoked access; to kill the jobs, run: curfew kill"]`,
		},
		"GET /v1/audit/records": {
			`"process_summary":"1 ended, 0 left (sleep as ann on db1: 1 ended); others may have depended on 1 process ` +
				`belonging to containers or mounts; restart the containers or mounts, even if they look healthy"`,
			`"process_summary":"a connection to box wasn't tagged, so any jobs started from it keep running"`,
		},
	} {
		ask := func(header string) string {
			method, path, _ := strings.Cut(route, " ")
			request := httptest.NewRequest(method, path, strings.NewReader(`{"subject": "bob", "dry_run": true}`))
			request.Header.Set(headerReport, header)

			response := httptest.NewRecorder()
			gateway.ServeHTTP(response, request)
			return response.Body.String()
		}

		// Apart from the texts, the dashboard gets the answer of the API.
		rest := ask("1")
		for _, text := range texts {
			if !strings.Contains(rest, text) {
				t.Errorf("%s lacks %s:\n%s", route, text, rest)
			}
			rest = strings.Replace(rest, ","+text, "", 1)
		}
		if plain := ask(""); rest != plain {
			t.Errorf("%s: without the texts, the dashboard gets\n%s\nbut other callers get\n%s", route, rest, plain)
		}
	}
}
