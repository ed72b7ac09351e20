// SPDX-License-Identifier: Apache-2.0

package top

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
)

// expect checks that the screen has some texts, in this order.
func (s screen) expect(t *testing.T, texts ...string) {
	t.Helper()
	shown := ansi.Strip(s.View().Content)
	for rest, found := shown, true; len(texts) > 0; texts = texts[1:] {
		if _, rest, found = strings.Cut(rest, texts[0]); !found {
			t.Fatalf("%q is not at its place in\n%s", texts[0], shown)
		}
	}
}

func TestSessionsAreBelowTheirPerson(t *testing.T) {
	a := newAgent()
	a.sessions[2].Identity.Subject = "alice"
	a.sessions[1].Identity.Groups = slices.Repeat([]string{"group"}, 200)
	s := newScreen(t, a, false)
	s.expect(t, "alice", "2 sessions", a.sessions[0].ID.Short(), a.sessions[2].ID.Short(), "bob", "200 groups")
	s.press("k")
	s.expect(t, "Kill all sessions for alice?")
	s.press("ctrl+k", "down", "down", "k", "ctrl+k")
	want := []api.KillRequest{{Subject: "alice"}, {Session: a.sessions[2].ID.String()}}
	if !slices.Equal(a.killed, want) {
		t.Errorf("%+v", a.killed)
	}
}

func TestAPersonIsEndedWithTheIssuer(t *testing.T) {
	a := newAgent()
	a.sessions[0].Identity.Issuer = "https://idp"
	a.sessions[2].Identity = a.sessions[0].Identity
	s := newScreen(t, a, false)
	s.press("k", "ctrl+k")
	if want := []api.KillRequest{{Issuer: "https://idp", Subject: "alice"}}; !slices.Equal(a.killed, want) {
		t.Errorf("%+v", a.killed)
	}
}

func TestEnterAfterAReasonKeepsTheQuestion(t *testing.T) {
	a := newAgent()
	s := newScreen(t, a, false)
	s.press("k", "x", "\u202e", "enter")
	s.expect(t, "Reason: x\uFFFD", "Nothing has been terminated yet")
	if s.press("esc"); len(a.killed) > 0 {
		t.Errorf("%+v", a.killed)
	}
	s.expect(t, "Nothing was terminated")
}

// clusterAgent is an agent that asks other nodes.
type clusterAgent struct{ *agent }

func (a clusterAgent) ClusterConnections(context.Context, control.ConnectionFilter,
	control.Filter) (api.ClusterConnections, error) {
	c := api.NodeConnection{Subject: "erin", Service: "db", Node: "gw-4"}
	return api.ClusterConnections{Connections: []api.NodeConnection{c}, Silent: []string{"gw-2"}}, nil
}

func TestConnectionsOfAllNodes(t *testing.T) {
	a := newAgent()
	s := newScreen(t, a, false)
	s.Update(s.fetchNodes())
	s.press("2")
	s.expect(t, "NODE", "alice", "gw-1")
	s.Agent = clusterAgent{a}
	s.Update(s.poll()())
	s.expect(t, "no response from gw-2", "erin", "gw-4")
}

func TestOnlyKeysAreActivity(t *testing.T) {
	var mu sync.Mutex
	var active []bool
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		active = append(active, r.Header.Get("X-Curfew-Active") == "1")
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer server.Close()
	client := control.NewRemoteClient(server.Listener.Addr().String(), server.Client().Transport)
	s := screen{newModel(t.Context(), Config{Agent: client})}
	_, update := s.Update(due{})
	s.Update(update().(tea.BatchMsg)[0]())
	s.fetchNodes()
	_ = client.Events(t.Context(), 0, true, nil) // the server refuses it
	s.press("2")
	mu.Lock()
	defer mu.Unlock()
	if want := []bool{false, false, false, true}; !slices.Equal(active, want) {
		t.Errorf("%v, want %v", active, want)
	}
}

func TestNamesakesHaveTheirProviders(t *testing.T) {
	a := &lockingAgent{agent: newAgent()}
	for i, issuer := range []string{"https://login.example.com/staff", "https://login.example.com/guests"} {
		a.sessions[i].Identity.Issuer, a.sessions[i].Identity.Subject = issuer, "alice"
		a.locks = append(a.locks, api.Lock{Users: []api.LockedUser{{Issuer: issuer, Subject: "alice"}}})
	}
	s := newScreen(t, a.agent, false)
	s.Agent = a
	for _, page := range []string{"2", "5", "1"} {
		s.press(page)
		s.check(t, "page "+page, "alice at login.example.com/staff", "alice at login.example.com/guests")
	}
	s.events = []api.Event{{Issuer: "https://a.example", Subject: "eve"}, {Issuer: "https://b.example", Subject: "eve"}}
	s.expect(t, "eve at b.example", "eve at a.example")
	s.press("k")
	s.expect(t, "Kill the session for alice at login.example.com/staff?")
}
