// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/faketable"
)

func TestLabelsMatchAsTheTableDoes(t *testing.T) {
	user := session.Identity{Subject: "00u1a2b3", UserName: "Ärger.K", UPN: "a@corp.test", Email: "Alice@mail.test"}
	label := newLabel(&session.Session{Identity: user}, []string{user.UserName, user.UPN, user.Email}, nil)
	pinned := bpf.PinnedSession{Label: label, Sockets: 2}
	for _, name := range []string{"00u1a2b3", "00U1A2B3", "ärger.\u212a", "A@CORP.TEST", "alice@mail.test", "alice", "="} {
		m := newLocalMatcher(api.KillRequest{Subject: name})
		if got := m.match(pinned); got != user.HasName(name) || m.unsure() {
			t.Errorf("%q matches: %t; unsure: %t", name, got, m.unsure())
		}
	}
	pinned.Label.Names = "" // an older agent
	for name, want := range map[string]bool{"00u1a2b3": false, "alice@mail.test": true} {
		m := newLocalMatcher(api.KillRequest{Subject: name})
		if m.match(pinned); m.unsure() != want {
			t.Errorf("%q without names in the label: unsure is %t", name, !want)
		}
	}
}

func TestWrongRunDirectoryMeansNoOtherAgent(t *testing.T) {
	_, err := KillLocal(BreakGlass{Run: t.TempDir(), RunNamed: true}, api.KillRequest{Subject: "nobody", DryRun: true})
	if err == nil || !strings.Contains(err.Error(), "isn't the run directory of a running agent") {
		t.Errorf("got %v", err)
	}
}

// A note that its writer has repeated is applied once, and a restart does not apply it again.
func TestNoteIsAppliedOnce(t *testing.T) {
	dir, applied := t.TempDir(), 0
	count := func(localKill) error { applied++; return nil }
	running, restarted, note := newLocalKills(dir), newLocalKills(dir), localKill{At: time.Now(), All: true}
	for range 2 {
		if err := note.write(dir); err != nil {
			t.Fatal(err)
		}
		if err := running.apply(count); err != nil {
			t.Fatal(err)
		}
	}
	if err := restarted.applyAndRemove(count); err != nil || applied != 1 {
		t.Errorf("applied %d times, %v", applied, err)
	}
}

// The kernel gives the same error for an entry that was removed and for one whose deadline has passed.
func TestLateRenewalIsATimeout(t *testing.T) {
	for left, want := range map[time.Duration]session.End{
		-time.Millisecond: {Reason: session.ReasonIdle},
		time.Minute:       {Reason: session.ReasonKilled, By: byLocalKill},
	} {
		clock := hostclock.Clock{}
		var got session.End
		table, err := session.NewTable(session.TableConfig{Clock: clock,
			Observer: &faketable.Hooks{OnEnd: func(e session.Ending) { got = *e.Session.Ended }}})
		if err != nil {
			t.Fatal(err)
		}
		s, err := table.Create(session.Session{Key: session.Key{1}, Identity: session.Identity{Subject: "alice"}}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		term := newTest(Config{Table: table, Clock: clock, State: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, &fakeAgent{})
		e := term.gate.entry(1)
		e.open, s.IdleUntil = true, clock.Boot().Add(left)
		e.setDeadline(&s)
		if term.endedInKernel(s.ID, 1); got.Reason != want.Reason || got.By != want.By {
			t.Errorf("with %v left in the kernel: %+v, want %+v", left, got, want)
		}
	}
}

func TestLabelsHaveEarlierIDsOrSaySo(t *testing.T) {
	var earlier []session.ID
	for range 12 {
		earlier = append(earlier, session.NewID())
	}
	for _, c := range []struct {
		extensions, named int
		match, unsure     bool
	}{{3, 2, true, false}, {3, 3, false, false}, {12, 0, true, false}, {12, 11, false, true}} {
		m := newLocalMatcher(api.KillRequest{Session: earlier[c.named].String()})
		got := m.match(bpf.PinnedSession{Label: newLabel(&session.Session{}, nil, earlier[:c.extensions]), Sockets: 2})
		if got != c.match || m.unsure() != c.unsure {
			t.Errorf("%+v: matches: %t; unsure: %t", c, got, m.unsure())
		}
	}
}
