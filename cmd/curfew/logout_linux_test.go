// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// An operator who has tried a kill on herself gets the exit code of her healthy agent back.
func TestLogoutForgetsAnEndedSession(t *testing.T) {
	s := newSignInServer(t)
	host, file := tokenHome(t, s)
	socket := filepath.Join(t.TempDir(), "s")
	agent, err := serveAgent(socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(agent.stop)

	curfew := func(wantCode int, want string, args ...string) {
		t.Helper()
		var out bytes.Buffer
		if code := run(args, &out, &out); code != wantCode || !strings.Contains(out.String(), want) {
			t.Fatalf("curfew %v: exit %d, want %d and %q:\n%s", args, code, wantCode, want, &out)
		}
	}
	signIn := func() { curfew(0, "", "login", host, "--accept-new", "--token-file", file) }
	kill := func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.session.State = api.StateEnded
		s.session.Ended = &session.End{Reason: session.ReasonKilled}
	}
	t.Setenv("CURFEW_SOCKET", socket)

	signIn()
	kill()
	curfew(4, "`curfew logout`", "status")
	curfew(0, "had already ended", "logout")
	curfew(0, "is ready", "status")

	// This time the computer has not learnt of the kill.
	signIn()
	kill()
	curfew(0, "", "logout")
	curfew(0, "is ready", "status")

	signIn()
	curfew(0, "signed out", "logout")
	curfew(0, "is ready", "status")
	curfew(4, "you signed out", "logout")
}
