// SPDX-License-Identifier: Apache-2.0

//go:build linux

package opa

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/host/hostclock"
)

func TestCheckFindsABrokenEngineAtEachReload(t *testing.T) {
	for name, c := range map[string]struct {
		status           int
		body             string
		whenNew, whenOld bool // it counts as broken
	}{
		"an error":  {http.StatusInternalServerError, `{}`, true, true},
		"undefined": {http.StatusOK, `{}`, true, false},
		"no":        {http.StatusOK, `{"result": false}`, false, false},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			io.WriteString(w, c.body)
		}))
		defer server.Close()

		engines := func(list ...Config) *Engines {
			es, err := New(list, "gw", hostclock.Clock{}, nil)
			if err != nil {
				t.Fatal(err)
			}
			return es
		}
		db := Config{Service: "db", URL: server.URL, Timeout: time.Minute}

		if err := engines(db).Check(t.Context(), "db", engines()); (err != nil) != c.whenNew {
			t.Errorf("%s, from a new engine: %v", name, err)
		}
		if err := engines(db).Check(t.Context(), "db", engines(db)); (err != nil) != c.whenOld {
			t.Errorf("%s, from the same engine: %v", name, err)
		}
	}
}
