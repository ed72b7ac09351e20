// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestKeeperOutlastsAnOutageAndEndsWithTheSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const idleTimeout = 15 * time.Minute
		start := time.Now()
		var last, longestGap time.Duration
		var told []string
		k := keeper{tell: func(message string) { told = append(told, message) }}
		k.request = func(context.Context) (api.KeptActive, error) {
			now := time.Since(start)
			outage := now > 20*time.Minute && now < 30*time.Minute
			switch {
			case outage, now == 5*time.Minute:
				return api.KeptActive{}, &api.Error{Code: api.CodeUnreachable, Message: "no answer"}
			case now > time.Hour:
				return api.KeptActive{}, &api.Error{Code: api.CodeSessionEnded}
			}
			longestGap = max(longestGap, now-last)
			last = now
			return api.KeptActive{IdleTimeout: api.Seconds(idleTimeout)}, nil
		}

		k.run(t.Context(), idleTimeout)

		if longestGap >= idleTimeout || last < 59*time.Minute {
			t.Errorf("no activity for %v, and the last after %v", longestGap, last)
		}
		if len(told) != 2 || !strings.Contains(told[0], "no answer") || !strings.Contains(told[1], "again") {
			t.Errorf("the user is told: %q", told)
		}
	})
}

func TestIdleWarningNamesKeepActive(t *testing.T) {
	if text := (Warning{Left: time.Minute, Idle: true}).String(); !strings.Contains(text, "--keep-active") {
		t.Error(text)
	}
}

func (a *fakeAgent) postKeepActive(w http.ResponseWriter, r *http.Request) {
	a.mu.Lock()
	defer a.mu.Unlock()

	var req api.KeepActiveRequest
	if !a.keeps || json.NewDecoder(r.Body).Decode(&req) != nil {
		answer(w, http.StatusNotFound, api.Error{Code: api.CodeNotFound, Message: "there is nothing at this path"})
		return
	}
	a.kept = append(a.kept, req)
	answer(w, http.StatusOK, api.KeptActive{})
}

func TestKeepActiveSendsOnlyTheProgramName(t *testing.T) {
	t.Setenv("CURFEW_TEST_COMMAND", "talk")
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	tunnel, _ := openTunnel(t, a)
	c := command(io.Discard, "go")
	c.KeepActive = true

	a.mu.Lock()
	a.keeps = true
	a.mu.Unlock()
	err := tunnel.Run(t.Context(), c)
	if _, ran := errors.AsType[*CommandError](err); !ran {
		t.Errorf("Run = %v; want the command's status", err)
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	want := api.KeepActiveRequest{Service: "db", Program: filepath.Base(c.Args[0])}
	if len(a.kept) != 1 || a.kept[0] != want {
		t.Errorf("the agent got %+v", a.kept)
	}
}
