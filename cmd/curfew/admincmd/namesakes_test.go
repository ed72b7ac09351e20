// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/session"
)

// agentWithUsers returns the client of an agent that has a session, a connection and a lock for each user, and the
// result of a kill of all.
func agentWithUsers(t *testing.T, users ...session.Identity) (*control.Client, api.KillResult) {
	var sessions []api.SessionInfo
	var locks []api.Lock
	var kill api.KillResult
	answers := map[string]any{"/v1/sessions": &sessions, "/v1/locks": &locks,
		"/v1/connections": &kill.Connections, "/v1/cluster/connections": &kill}
	for _, user := range users {
		s := api.SessionInfo{ID: session.NewID(), Identity: user}
		answers["/v1/sessions/"+s.ID.String()] = s
		sessions, kill.Sessions = append(sessions, s), append(kill.Sessions, s.ID)
		locks = append(locks, api.Lock{Users: []api.LockedUser{{Issuer: user.Issuer, Subject: user.Subject}}})
		kill.Connections = append(kill.Connections, api.KilledConnection{
			Session: s.ID, Issuer: user.Issuer, Subject: user.Subject})
	}
	var inCluster api.ClusterSessions
	for _, s := range sessions {
		inCluster.Sessions = append(inCluster.Sessions, api.ClusterSession{SessionInfo: s})
	}
	answers["/v1/cluster/sessions"] = inCluster

	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, path, _ := strings.Cut(r.URL.Path, "/v1/")
		if err := json.NewEncoder(w).Encode(answers["/v1/"+path]); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(server.Close)
	return control.NewRemoteClient(server.Listener.Addr().String(), server.Client().Transport), kill
}

func TestListsTellNamesakesApart(t *testing.T) {
	bob := session.Identity{Issuer: "https://a.example/staff", Subject: "bob"}
	users := []session.Identity{bob, bob, {Subject: "bob"}} // the last one is from an older node
	for _, issuer := range []string{bob.Issuer, "https://a.example/guests", "https://b.example/v2", "urn:idp"} {
		users = append(users, session.Identity{Issuer: issuer, Subject: "alice"})
	}
	remote, kill := agentWithUsers(t, users...)
	var out strings.Builder
	a, ctx := &app{App: &cli.App{Out: &out}, remote: remote}, t.Context()
	cmd := a.newSessionsCmd()
	cmd.SetContext(ctx)
	for name, list := range map[string]func() error{
		"sessions":    func() error { return cmd.RunE(cmd, nil) },
		"connections": func() error { return a.newConnectionsCmd().RunE(cmd, nil) },
		"locks":       func() error { return a.newLocksCmd().RunE(cmd, nil) },
		"all nodes":   func() error { return a.listClusterConnections(ctx, control.ConnectionFilter{}) },
		"kill":        func() error { return a.printKill(ctx, api.KillRequest{}, kill, false) },
		"dry run":     func() error { return a.printMatched(ctx, api.KillResult{Sessions: kill.Sessions}, false) },
	} {
		out.Reset()
		if err := list(); err != nil || strings.Contains(out.String(), "bob at") {
			t.Errorf("%s: %v\n%s", name, err, &out)
		}
		for _, provider := range []string{"a.example/staff", "a.example/guests", "b.example", "urn:idp"} {
			if !strings.Contains(out.String(), "alice at "+provider+" ") {
				t.Errorf("%s has no alice at %s:\n%s", name, provider, &out)
			}
		}
	}
}
