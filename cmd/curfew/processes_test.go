// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestProcessesAtAnOlderAgent(t *testing.T) {
	dir, err := os.MkdirTemp("", "cli") // sockets take short names only
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)

	socket := filepath.Join(dir, "control.sock")
	ln, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	answer := func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		_ = json.NewEncoder(w).Encode(api.Error{Code: api.CodeNotFound, Message: "there is no GET " + r.URL.Path})
	}
	older := &httptest.Server{Listener: ln, Config: &http.Server{Handler: http.HandlerFunc(answer)}}
	older.Start()
	defer older.Close()

	var out strings.Builder
	code := run([]string{"processes", "--socket", socket}, &out, &out)
	if code != exitError || !strings.Contains(out.String(), "the agent is too old to track processes") {
		t.Errorf("exit code %d:\n%s", code, &out)
	}
}

func TestLocalKillOfOnlyProcesses(t *testing.T) {
	res := api.KillResult{Verified: true, Processes: api.ProcessCounts{Ended: 1},
		ProcessList: []api.Process{{Program: "sleep", UnixUser: "alice", Outcome: api.OutcomeEnded}}}

	var out strings.Builder
	err := (&app{out: &out}).printKill(t.Context(), api.KillRequest{Subject: "alice"}, res, true)
	if err != nil || !strings.HasPrefix(out.String(), "no connection matches, but") ||
		!strings.HasSuffix(out.String(), "processes: 1 ended, 0 left\n  sleep as alice: 1 ended\n") {
		t.Errorf("%v:\n%s", err, &out)
	}
}
