// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
)

type work struct {
	Work
	asked chan api.ProcessQuery
}

func (w work) Processes(_ context.Context, q api.ProcessQuery) (api.ProcessList, error) {
	w.asked <- q
	return api.ProcessList{Silent: []string{"db2"}}, nil
}

func (work) Keep(_ context.Context, req api.KeepRequest, by api.Caller) error {
	if req.Login != 1<<63+1 || by.Name != "root@control" {
		return errors.New("the disk is full")
	}
	return nil
}

func TestProcessesGetTheirQuery(t *testing.T) {
	asked := make(chan api.ProcessQuery, 1)
	socket, _ := serve(t, &fake{}, func(c *Config) { c.Work = work{asked: asked} })
	client := control.NewClient(socket)

	for sent, want := range map[api.ProcessQuery]api.ProcessQuery{
		{}:                              {},
		{Subject: "a&b=c", Node: "db1"}: {Subject: "a&b=c", Node: "db1"},
		{Service: "ssh.db1"}:            {Service: "ssh", Node: "db1"},
	} {
		list, err := client.Processes(t.Context(), sent)
		if err != nil || list.Processes == nil || len(list.Silent) != 1 {
			t.Fatalf("%+v: %+v, %v", sent, list, err)
		}
		if got := <-asked; got != want {
			t.Errorf("the query %+v has arrived as %+v", sent, got)
		}
	}

	for _, q := range []api.ProcessQuery{{Node: "db9"}, {Subject: "\x01group:dba"}} {
		_, err := client.Processes(t.Context(), q)
		if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != api.CodeBadRequest {
			t.Errorf("%+v: %v", q, err)
		}
	}
}

func TestKeep(t *testing.T) {
	socket, _ := serve(t, &fake{}, func(c *Config) { c.Work = work{} })

	for req, want := range map[api.KeepRequest]string{
		{Login: 1<<63 + 1, PID: 7, Program: "nginx"}: "",
		{Login: 2, PID: 7, Program: "nginx"}:         "the disk is full",
		{Login: 2, PID: 7}:                           "a program name",
		{Login: 2, Program: "nginx"}:                 "a process ID",
	} {
		err := control.NewClient(socket).Keep(t.Context(), req)
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%+v: %v, want %q", req, err, want)
		}
	}
}

// An administrator's kill can end the very login in which he has typed it.
func TestKillThroughTheGatewayOutlivesItsCaller(t *testing.T) {
	for path, body := range map[string]string{
		"/v1/kill":  `{"subject": "carol"}`,
		"/v1/locks": `{"subject": "carol", "reason": "left"}`,
	} {
		f := &fake{killCtx: make(chan error, 1)}
		gateway := newTest(Config{View: f, Actor: f, Log: discard()}).Remote(func(*http.Request) (api.Caller, error) {
			return api.Caller{Name: "carol", Roles: []string{api.AdminKill}}, nil
		})

		gone, hangUp := context.WithCancel(t.Context())
		hangUp()
		request := httptest.NewRequestWithContext(gone, http.MethodPost, path, strings.NewReader(body))
		gateway.ServeHTTP(httptest.NewRecorder(), request)

		if len(f.killed) != 1 || <-f.killCtx != nil {
			t.Errorf("%s was given up with its caller", path)
		}
	}
}
