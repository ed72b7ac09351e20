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

const keptIdleTimeout = 15 * time.Minute

// keptSession is an agent that misses one request, has an outage, and ends the session after an hour.
type keptSession struct {
	start            time.Time
	last, longestGap time.Duration
	told             []string
}

func (k *keptSession) tell(message string) { k.told = append(k.told, message) }

func (k *keptSession) reportActivity(context.Context, string) (api.KeptActive, error) {
	now := time.Since(k.start)
	switch {
	case now > 20*time.Minute && now < 30*time.Minute, now == 5*time.Minute:
		return api.KeptActive{}, &api.Error{Code: api.CodeUnreachable, Message: "no answer"}
	case now > time.Hour:
		return api.KeptActive{}, &api.Error{Code: api.CodeSessionEnded}
	}
	k.longestGap = max(k.longestGap, now-k.last)
	k.last = now
	return api.KeptActive{IdleTimeout: api.Seconds(keptIdleTimeout)}, nil
}

func TestKeeperOutlastsAnOutageAndEndsWithTheSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &keptSession{start: time.Now()}
		repeatActivity(t.Context(), k, "job", keptIdleTimeout)

		if k.longestGap >= keptIdleTimeout || k.last < 59*time.Minute {
			t.Errorf("no activity for %v, and the last after %v", k.longestGap, k.last)
		}
		if len(k.told) != 2 || !strings.Contains(k.told[0], "no answer") || !strings.Contains(k.told[1], "again") {
			t.Errorf("the user is told: %q", k.told)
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
