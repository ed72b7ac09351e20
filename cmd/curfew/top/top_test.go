// SPDX-License-Identifier: Apache-2.0

package top

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/session"
)

// agent is a fake with some sessions.
type agent struct {
	Agent    // nil: a test that needs locks or services adds them
	sessions []api.SessionInfo
	killed   []api.KillRequest
	nodes    []api.KilledNode // in the result of a kill
	asked    int              // for the status
	err      error
}

func newAgent() *agent {
	a := &agent{}
	now := time.Now()
	for i, name := range []string{"alice", "bob", "backup", "dave\x1b[2J", "a user with a very long name"} {
		left := time.Duration(1+i*i*i) * 7 * time.Minute
		a.sessions = append(a.sessions, api.SessionInfo{ID: session.NewID(), Identity: session.Identity{Subject: name, Groups: []string{"dba", "oncall"}},
			Created: now.Add(-time.Hour), Deadline: now.Add(left), Left: api.Seconds(left), State: api.StateLive,
			Services: map[string]int{"orders-db": 3, "redis": 1}, Sources: []netip.Addr{netip.MustParseAddr("10.2.0.14")}, BytesFromUpstream: 1 << 20})
	}
	return a
}

func (a *agent) Status(context.Context) (api.Status, error) {
	a.asked++
	return api.Status{Node: "gw-1", Enforcement: "kernel", Sessions: len(a.sessions), Connections: 20, Kills: []api.KillTime{{Took: api.Seconds(19 * time.Millisecond), Verified: true}}}, a.err
}

func (a *agent) ClusterSessions(_ context.Context, _ string, _ bool, f control.Filter) (res api.ClusterSessions, _ error) {
	for _, s := range a.sessions {
		if strings.Contains(s.Identity.Subject, f.Text) || f.Text == s.ID.Short() {
			res.Sessions = append(res.Sessions, api.ClusterSession{SessionInfo: s})
			res.Total++
		}
	}
	return res, a.err
}

// ClusterConnections returns one connection for each session.
func (a *agent) ClusterConnections(_ context.Context, _ control.ConnectionFilter,
	f control.Filter) (res api.ClusterConnections, _ error) {
	for i, s := range a.sessions {
		if strings.Contains(s.ID.String(), f.Text) {
			c := api.ConnectionInfo{ID: uint64(i), Issuer: s.Identity.Issuer, Subject: s.Identity.Subject,
				Service: "redis", BytesFromUpstream: s.BytesFromUpstream}
			res.Connections = append(res.Connections, api.NodeConnection{ConnectionInfo: c, Node: "gw-1"})
			res.Total++
		}
	}
	return res, a.err
}

func (a *agent) Nodes(context.Context) (api.ClusterInfo, error) {
	return api.ClusterInfo{Nodes: []api.NodeInfo{
		{Name: "gw-1", State: api.NodeAlive, Ready: true, Enforcement: api.EnforcesInKernel},
		{Name: "gw-2", State: api.NodeDead}, {Name: "gw-3", State: api.NodeLeft}}}, nil
}

func (a *agent) Kill(_ context.Context, req api.KillRequest) (api.KillResult, error) {
	if !req.DryRun {
		a.killed = append(a.killed, req)
	}
	return api.KillResult{Sessions: []session.ID{a.sessions[0].ID}, Connections: make([]api.KilledConnection, 4), Destroyed: 4, Verified: true, StatementsChecked: true, Nodes: a.nodes}, a.err
}

func (a *agent) Events(ctx context.Context, _ uint64, _ bool, _ func(api.Event) error) error {
	<-ctx.Done()
	return ctx.Err()
}

// screen is a model on a screen of 120 by 30. Its methods do what bubbletea does.
type screen struct{ *model }

func newScreen(t *testing.T, a *agent, readOnly bool) screen {
	s := screen{newModel(t.Context(), Config{Agent: a, ReadOnly: readOnly, Interval: time.Second})}
	s.Update(tea.WindowSizeMsg{Width: 120, Height: 30})
	s.Update(s.fetch()())
	return s
}

// press presses keys: names, or single characters.
func (s screen) press(keys ...string) {
	for _, k := range keys {
		key := tea.Key{Text: k}
		for code, name := range map[rune]string{tea.KeyDown: "down", tea.KeyEnter: "enter", tea.KeyEscape: "esc", tea.KeyBackspace: "backspace"} {
			if k == name {
				key = tea.Key{Code: code}
			}
		}
		if letter, ok := strings.CutPrefix(k, "ctrl+"); ok {
			key = tea.Key{Code: rune(letter[0]), Mod: tea.ModCtrl}
		}
		for _, cmd := s.Update(tea.KeyPressMsg(key)); cmd != nil; {
			_, cmd = s.Update(cmd())
		}
	}
}

func (s screen) text() string { return ansi.Strip(s.View().Content) }

func (s screen) check(t *testing.T, what string, texts ...string) {
	t.Helper()
	shown := s.text()
	for _, text := range texts {
		if !strings.Contains(shown, text) {
			t.Errorf("%s: no %q in\n%s", what, text, shown)
		}
	}
	for i, line := range strings.Split(s.View().Content, "\n") {
		if w := ansi.StringWidth(line); w > 120 || i >= 30 {
			t.Errorf("%s: line %d has %d columns", what, i+1, w)
		}
	}
}

func TestView(t *testing.T) {
	a := newAgent()
	s := newScreen(t, a, false)
	s.Update(api.Event{Type: api.EventSessionCreated, Subject: "erin", Time: time.Now()})
	s.check(t, "sessions", "gw-1", "enforcing", "alice", "orders-db 3, redis 1", "last kill 19ms", "a user with a very…", "10.2.0.14", "erin", "dave\uFFFD[2J")
	s.press("/", "b", "o")
	s.check(t, "a filter", "filter: bo")
	s.press("enter")
	if text := s.text(); strings.Contains(text, "alice") || !strings.Contains(text, `1 match "bo"`) {
		t.Errorf("the filter does not work:\n%s", text)
	}
	a.err = errors.New("the agent stopped")
	s.Update(s.fetch()())
	s.check(t, "no answer", "no response: the agent stopped", "bob")
}

// A wrong key ends no session: the default answer is no, and a read-only view does not ask.
func TestKillAsks(t *testing.T) {
	a := newAgent()
	s := newScreen(t, a, false)
	s.press("down", "k")
	s.check(t, "the question", "Kill the session for bob?", "destroys 4 connections", "Reason:")
	s.press("enter")
	s.press("k", "esc")
	if len(a.killed) != 0 {
		t.Fatalf("killed without a yes: %+v", a.killed)
	}
	s.press("k", "o", "h", "backspace", "ctrl+k")
	if len(a.killed) != 1 || a.killed[0].Session != a.sessions[1].ID.String() || a.killed[0].Reason != "o" {
		t.Errorf("killed %+v", a.killed)
	}
	s.check(t, "after the kill", "4 connections ended")
	s.press("down")
	s.check(t, "after the next key", "k kill session")
	a.nodes = []api.KilledNode{{Name: "gw-1", State: api.KillAcknowledged, Verified: true}, {Name: "gw-2", State: api.KillSilent}}
	s.press("k", "ctrl+k")
	s.check(t, "a silent node", "The kill is incomplete: no response from gw-2")
	readOnly := newScreen(t, a, true)
	readOnly.press("k", "ctrl+k")
	if len(a.killed) != 2 || readOnly.dialog != nil {
		t.Error("a read-only view can end sessions")
	}
}

func TestPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAgent()
		s := newScreen(t, a, false)
		s.Update(s.fetchNodes())
		s.press("down", "enter")
		a.sessions[1].BytesFromUpstream += 6 << 20
		time.Sleep(2 * time.Second)
		s.Update(s.fetch()())
		s.check(t, "the connections of a session", "SERVICE", "bob", "3.0MiB/s", "1 match")
		s.Update(tea.WindowSizeMsg{Width: 80, Height: 24})
		s.press("esc")
		s.check(t, "rates of sessions on a narrow screen", "RATE", "14m         3.0MiB/s")
		s.press("3")
		s.check(t, "nodes", "1 of 3 nodes enforcing", "gw-2", "dead")
		for _, name := range []string{"erin", "frank"} {
			s.Update(api.Event{Type: api.EventSessionEnded, Subject: name, Reason: session.ReasonKilled, By: "carol"})
		}
		s.press("4", "/", "E", "r", "i", "enter")
		s.check(t, "events", "erin", "killed by carol", "1 match")
		s.Update(tea.WindowSizeMsg{Width: 20, Height: 3})
		s.press("esc")
		s.check(t, "a tiny screen", "curfew top")
	})
}

// The cursor stays on its session when the list changes. Otherwise the next key could be about another user.
func TestCursorFollowsItsSession(t *testing.T) {
	a := newAgent()
	s := newScreen(t, a, false)
	s.press("down", "down")
	a.sessions = a.sessions[1:]
	s.Update(s.fetch()())
	s.press("k")
	s.check(t, "the question", "Kill the session for backup?")
}

// Keys that are typed while the agent answers cause one more request, and no other timer.
func TestTypingDoesNotMultiplyRequests(t *testing.T) {
	a := newAgent()
	s := newScreen(t, a, false)
	a.asked = 0
	slow := s.fetch()
	s.press("/", "b", "o", "b", "enter")
	_, again := s.Update(slow())
	if _, next := s.Update(again()); next != nil || a.asked != 2 {
		t.Errorf("%d requests; another one follows: %t", a.asked, next != nil)
	}
	s.check(t, "the filter", `1 match "bob"`)
}

func TestKillWarnsOfStatementsThatMayRun(t *testing.T) {
	res := api.KillResult{Verified: true, StatementsMayRun: 1, StatementsChecked: true, TCPServices: []string{"mongo"}}
	lines := ordered(api.KillRequest{Subject: "alice"}, res, nil).lines(60, 10)

	// The verdict is first, in its colour, and whole although the screen is narrow.
	const verdict = "Access may not be fully terminated: 1 statement may still"
	rest := strings.Join(lines[1:], "\n")
	if !strings.Contains(lines[0], bad.Bold(true).Render(verdict)) || !strings.Contains(rest, "kill again") ||
		!strings.Contains(rest, "mongo") {
		t.Errorf("%q", lines)
	}
}

func TestTimeLeftDoesNotReadAsIdleTime(t *testing.T) {
	a := newAgent()
	a.sessions[2].IdleTimeout = api.Seconds(time.Hour)
	a.sessions[2].IdleLeft = api.Seconds(54*time.Minute + 30*time.Second)

	newScreen(t, a, false).check(t, "an idle timeout", "54m30s if idle")
}

func TestEventsHaveLocalTimes(t *testing.T) {
	until := time.Date(2027, 1, 4, 9, 4, 13, 0, time.UTC)

	got := detailOf(api.Event{Type: api.EventGrant, Detail: "prod until " + until.Format(time.RFC3339)})
	if want := "prod until " + until.Local().Format(time.DateTime); got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
