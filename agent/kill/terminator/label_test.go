// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/session"
)

func labeled(user session.Identity) bpf.PinnedSession {
	label := newLabel(&session.Session{ID: session.NewID(), Identity: user}, []string{user.UserName, user.Email}, nil)
	return bpf.PinnedSession{Label: label, Sockets: 2}
}

func TestALocalKillNamesUsersWithOpaqueSubjects(t *testing.T) {
	s := labeled(session.Identity{Subject: "00u1a2b3", UserName: "akim", Email: "alice@example.com"})
	res := localResult(bpf.PinnedReport{Sessions: []bpf.PinnedSession{s},
		Destroyed: []bpf.Record{{Socket: session.Socket{Leg: session.ClientLeg}}}}, 0)
	res.Verified = true

	report := killreport.Kill{Request: api.KillRequest{All: true}, Result: res, Local: true}.Report()
	if !strings.Contains(report.Verdict, "for 00u1a2b3 (signed in as alice@example.com)") {
		t.Errorf("verdict: %s", report.Verdict)
	}
}

func TestAReadableNameOnlyTakesSpareRoom(t *testing.T) {
	for length, want := range map[int]string{43: "alice.smith@example.com", 90: "alice.smith@...", 100: ""} {
		s := labeled(session.Identity{Subject: strings.Repeat("s", length), Email: "alice.smith@example.com"})
		if got := shownName(s.Label); got != want || len(s.Label.Subject+s.Label.Names) > labelRoom {
			t.Errorf("beside a subject of %d bytes: got %q, want %q", length, s.Label.Names, want)
		}
		if !newLocalMatcher(api.KillRequest{Subject: "alice.smith@example.com"}).match(s) {
			t.Errorf("beside a subject of %d bytes, the address selects nobody", length)
		}
	}
}

func TestAReadableNameSelectsNobody(t *testing.T) {
	s := labeled(session.Identity{Subject: "00u2", UserName: "x " + hashName("alice")})
	if newLocalMatcher(api.KillRequest{Subject: "alice"}).match(s) {
		t.Errorf("alice selects the label %q", s.Label.Names)
	}
}

func TestALocalKillIgnoresSpacesAroundNames(t *testing.T) {
	s := labeled(session.Identity{Subject: "00u1 ", UserName: " alice"})
	for _, name := range []string{"00u1", "alice"} {
		if !newLocalMatcher(api.KillRequest{Subject: name}).match(s) {
			t.Errorf("%s selects nobody", name)
		}
	}
}
