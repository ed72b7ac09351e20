// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestLists(t *testing.T) {
	f := &fake{}
	socket, _ := serve(t, f, nil)
	c, ctx := control.NewClient(socket), t.Context()

	services, err := c.Services(ctx)
	if err != nil || len(services) != 2 || services[0].Name != "cache" {
		t.Errorf("Services = %v, %v; want cache and db", services, err)
	}
	if list, err := c.Sessions(ctx, "alice", true); err != nil || len(list) != 2 || f.listed != (session.List{Subject: "alice", Ended: true}) {
		t.Errorf("Sessions = %v, %v; the agent was asked for %+v", list, err, f.listed)
	}
	list, total, err := c.FindSessions(ctx, control.Filter{Text: "DBA", Sort: control.SortByLeft, Limit: 2})
	if err != nil || len(list) != 2 || total != 7 || f.listed != (session.List{Text: "dba", Soonest: true, Limit: 2}) {
		t.Errorf("FindSessions = %v, %d, %v; the agent was asked for %+v", list, total, err, f.listed)
	}
	for _, tc := range []struct {
		filter control.ConnectionFilter
		want   []uint64
	}{
		{control.ConnectionFilter{}, []uint64{1, 2, 3}},
		{control.ConnectionFilter{Service: "db"}, []uint64{1, 2}},
		{control.ConnectionFilter{Session: idA.Short()}, []uint64{1, 3}},
		{control.ConnectionFilter{Subject: "bob", Service: "db"}, []uint64{2}},
	} {
		list, err := c.Connections(ctx, tc.filter)
		var ids []uint64
		for _, ci := range list {
			ids = append(ids, ci.ID)
		}
		if err != nil || fmt.Sprint(ids) != fmt.Sprint(tc.want) {
			t.Errorf("Connections(%+v) = %v, %v; want %v", tc.filter, ids, err, tc.want)
		}
	}
	if st, err := c.Status(ctx); err != nil || st.Node != "node1" {
		t.Errorf("Status = %+v, %v", st, err)
	}
}

// codeOf returns the code of an API error, "" for none.
func codeOf(err error) string {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Code
	}
	return ""
}

func TestSessionByPrefix(t *testing.T) {
	socket, _ := serve(t, &fake{}, nil)
	c := control.NewClient(socket)
	for prefix, want := range map[string]string{
		idA.String():                    "",
		strings.ToUpper(idA.String()):   "",
		"aaaa0":                         "",
		"aaaa":                          api.CodeBadRequest, // two sessions
		"aaa":                           api.CodeBadRequest, // too short
		"bbbb":                          api.CodeNotFound,
		"aaaa0/../../services":          api.CodeNotFound,
		"aaaa000000000000000000000m000": api.CodeNotFound,
	} {
		si, err := c.Session(t.Context(), prefix)
		if got := codeOf(err); got != want {
			t.Errorf("Session(%q) = %v, want code %q", prefix, err, want)
		}
		if err == nil && si.ID != idA {
			t.Errorf("Session(%q) is %s, want %s", prefix, si.ID, idA)
		}
	}
}

func TestKill(t *testing.T) {
	for name, tc := range map[string]struct {
		req  api.KillRequest
		code string
		want api.KillRequest
	}{
		"prefix becomes an id": {req: api.KillRequest{Session: "aaaa0", Reason: "gone"}, want: api.KillRequest{Session: idA.String(), Reason: "gone"}},
		"all":                  {req: api.KillRequest{All: true}, want: api.KillRequest{All: true}},
		"nothing selected":     {req: api.KillRequest{Reason: "oops"}, code: api.CodeBadRequest},
		"all and a subject":    {req: api.KillRequest{All: true, Subject: "bob"}, code: api.CodeBadRequest},
		"no such session":      {req: api.KillRequest{Session: "qqqqqq"}, code: api.CodeNotFound},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fake{}
			socket, _ := serve(t, f, nil)
			res, err := control.NewClient(socket).Kill(t.Context(), tc.req)
			if codeOf(err) != tc.code {
				t.Fatalf("Kill: %v, want code %q", err, tc.code)
			}
			if tc.code != "" {
				if len(f.killed) != 0 {
					t.Errorf("the agent was asked for %+v", f.killed)
				}
				return
			}
			if res.Destroyed != 2 || res.Took.Duration() != time.Millisecond {
				t.Errorf("result %+v", res)
			}
			if len(f.killed) != 1 || f.killed[0] != tc.want || f.by != "root@control" {
				t.Errorf("the agent was asked for %+v by %q, want %+v", f.killed, f.by, tc.want)
			}
		})
	}
}

// A misspelt selector is refused. If it was ignored, the kill would end more sessions than
// intended.
func TestUnknownSelectorIsRefused(t *testing.T) {
	f := &fake{}
	socket, _ := serve(t, f, nil)
	for _, body := range []string{`{"all":true,"subjct":"bob"}`, `{"all":true}{"all":true}`, `[]`, ``, `{"all":1}`} {
		err := request(t, socket, http.MethodPost, "/v1/kill", body, nil)
		if codeOf(err) != api.CodeBadRequest {
			t.Errorf("%s: %v, want a bad request", body, err)
		}
	}
	if len(f.killed) != 0 {
		t.Errorf("killed %+v", f.killed)
	}
}

// A kill is completed even if the operator presses Ctrl-C.
func TestKillOutlivesItsCaller(t *testing.T) {
	f := &fake{killGate: make(chan struct{}), killCtx: make(chan error, 1)}
	socket, _ := serve(t, f, nil)
	ctx, cancel := context.WithCancel(t.Context())
	answered := make(chan error, 1)
	go func() {
		_, err := control.NewClient(socket).Kill(ctx, api.KillRequest{All: true})
		answered <- err
	}()
	select {
	case f.killGate <- struct{}{}: // the kill has begun
	case <-time.After(10 * time.Second):
		t.Fatal("the kill did not begin")
	}
	cancel()
	<-answered
	if err := <-f.killCtx; err != nil {
		t.Errorf("the kill's context ended with its caller: %v", err)
	}
}

func TestErrorsOfTheBackend(t *testing.T) {
	for _, tc := range []struct {
		err  error
		code string
	}{
		{session.ErrNotFound, api.CodeNotFound},
		{fmt.Errorf("create: %w", session.ErrTooMany), api.CodeTooMany},
		{&api.Error{Code: api.CodeBadRequest, Message: "where: no such field", Hint: "h"}, api.CodeBadRequest},
		{&api.Error{Code: "a code of tomorrow", Message: "m"}, "a code of tomorrow"},
		{errors.New("boom"), api.CodeInternal},
	} {
		socket, _ := serve(t, &fake{killErr: tc.err}, nil)
		_, err := control.NewClient(socket).Kill(t.Context(), api.KillRequest{All: true})
		if codeOf(err) != tc.code {
			t.Errorf("%v became %v, want code %q", tc.err, err, tc.code)
		}
	}
}

func TestCreateSession(t *testing.T) {
	good := api.CreateSessionRequest{Subject: "ci", TTL: api.Seconds(time.Hour), Key: session.Key{1}}
	for name, tc := range map[string]struct {
		change func(*api.CreateSessionRequest)
		code   string
	}{
		"good":            {func(*api.CreateSessionRequest) {}, ""},
		"no subject":      {func(r *api.CreateSessionRequest) { r.Subject = "" }, api.CodeBadRequest},
		"control subject": {func(r *api.CreateSessionRequest) { r.Subject = "a\x1b[2J" }, api.CodeBadRequest},
		"no ttl":          {func(r *api.CreateSessionRequest) { r.TTL = 0 }, api.CodeBadRequest},
		"negative idle":   {func(r *api.CreateSessionRequest) { r.Idle = -1 }, api.CodeBadRequest},
		"no address":      {func(r *api.CreateSessionRequest) { r.BindAddrs = make([]netip.Addr, 1) }, api.CodeBadRequest},
		"no key":          {func(r *api.CreateSessionRequest) { r.Key = session.Key{} }, api.CodeBadRequest},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fake{}
			socket, _ := serve(t, f, nil)
			req := good
			tc.change(&req)
			res, err := control.NewClient(socket).CreateSession(t.Context(), req)
			if codeOf(err) != tc.code {
				t.Fatalf("CreateSession: %v, want code %q", err, tc.code)
			}
			if asked := len(f.created); asked != 0 != (tc.code == "") {
				t.Errorf("the agent was asked %d times", asked)
			}
			if err == nil && (res.CA != "pem" || res.Session.Key != good.Key) {
				t.Errorf("result %+v", res)
			}
		})
	}
}

func TestFollowEvents(t *testing.T) {
	socket, events := serve(t, &fake{}, nil)
	publish(events, 2)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	var seqs []uint64
	err := control.NewClient(socket).Events(ctx, 0, true, func(ev api.Event) error {
		seqs = append(seqs, ev.Seq)
		switch len(seqs) {
		case 2:
			publish(events, 1)
		case 3:
			cancel()
		}
		return nil
	})
	if err != nil || fmt.Sprint(seqs) != "[1 2 3]" {
		t.Errorf("Events: %v, %v; want 1 to 3 and no error", seqs, err)
	}
}

func TestEventsOnce(t *testing.T) {
	socket, events := serve(t, &fake{}, nil)
	publish(events, 600) // the ring holds 64
	var types []string
	err := control.NewClient(socket).Events(t.Context(), 500, false, func(ev api.Event) error {
		if len(types) == 0 && ev.Lost != 36 {
			t.Errorf("lost %d, want 36", ev.Lost)
		}
		types = append(types, ev.Type)
		return nil
	})
	if err != nil || len(types) != 65 || types[0] != api.EventLost {
		t.Errorf("Events: %v, %v", types, err)
	}
}

// A client that follows events but never reads must not delay the agent or its end.
func TestStuckFollower(t *testing.T) {
	f := &fake{}
	socket := filepath.Join(shortDir(t), "c.sock")
	events := NewEvents(1 << 16)
	s := newTest(Config{View: f, Actor: f, Events: events, Log: discard()})
	ln, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Serve(ctx, ln, s.AsRoot()) }()
	c, err := net.Dial("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprintf(c, "GET /v1/events?follow=true HTTP/1.1\r\nHost: x\r\n\r\n")
	publish(events, 1<<16)
	if _, err := control.NewClient(socket).Status(t.Context()); err != nil {
		t.Errorf("Status beside a stuck follower: %v", err)
	}
	cancel()
	_ = c.Close()
	select {
	case err := <-done:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(20 * time.Second):
		t.Error("Serve did not return")
	}
}

func TestMetricsAndUnknownPaths(t *testing.T) {
	socket, _ := serve(t, &fake{}, func(cfg *Config) {
		cfg.Metrics = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"node":"metrics"}`) })
	})
	var st api.Status
	if err := request(t, socket, http.MethodGet, "/metrics", "", &st); err != nil || st.Node != "metrics" {
		t.Errorf("/metrics: %+v, %v", st, err)
	}
	if err := request(t, socket, http.MethodGet, "/v2/status", "", &st); codeOf(err) != api.CodeNotFound ||
		!strings.Contains(err.Error(), "API version 2") {
		t.Errorf("/v2/status: %v", err)
	}
	if err := request(t, socket, http.MethodDelete, "/v1/status", "", &st); codeOf(err) != api.CodeNotFound {
		t.Errorf("DELETE /v1/status: %v", err)
	}
}

func TestFindConnections(t *testing.T) {
	socket, _ := serve(t, &fake{}, nil)
	for _, tc := range []struct {
		filter control.Filter
		first  uint64
		total  int
	}{
		{control.Filter{Limit: 1}, 1, 3},
		{control.Filter{Text: "ALI", Sort: control.SortByTraffic, Limit: 1}, 3, 2},
		{control.Filter{Text: "10.0.0.2", Limit: 5}, 2, 1},
		{control.Filter{Text: idB.Short(), Limit: 5}, 2, 1},
	} {
		list, total, err := control.NewClient(socket).FindConnections(t.Context(), tc.filter)
		if err != nil || len(list) != 1 || list[0].ID != tc.first || total != tc.total {
			t.Errorf("%+v: %+v of %d, %v", tc.filter, list, total, err)
		}
	}
}
