// SPDX-License-Identifier: Apache-2.0

package control

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/standin"
	"github.com/curfew-proxy/curfew/test/kit"
)

// fakeNodes starts a node for each state, and returns their client and a function that lists who got a POST.
func fakeNodes(t *testing.T, states ...string) (*Client, func() []string) {
	var mu sync.Mutex
	var posts []string
	config := TokenConfig{Token: "secret"}

	for _, state := range states {
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var response any = api.Caller{Roles: []string{api.AdminKill}}
			switch {
			case r.Method == http.MethodPost:
				mu.Lock()
				posts = append(posts, state)
				mu.Unlock()
				if state == "crashes" {
					panic(http.ErrAbortHandler)
				}
			case state == "not ready":
				w.WriteHeader(http.StatusServiceUnavailable)
				response = api.Error{Code: api.CodeUnavailable, Message: state}
			case state == "refuses" || r.Header.Get("Authorization") != "Bearer secret":
				w.WriteHeader(http.StatusUnauthorized)
				response = api.Error{Code: api.CodeUnauthenticated, Message: state}
			case state == "no role":
				response = api.Caller{}
			}
			_ = json.NewEncoder(w).Encode(response)
		}))
		t.Cleanup(server.Close)

		address := server.Listener.Addr().String()
		if state == "down" {
			address = "127.0.0.1:1"
		} else if state == "untrusted" { // its certificate is for other names
			address = strings.Replace(address, "127.0.0.1", "localhost", 1)
		}
		config.Nodes = append(config.Nodes, address)
		config.Transport = server.Client().Transport // all have one certificate
	}

	return kit.Must(NewTokenClient(config))(t), func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(posts)
	}
}

func TestFailover(t *testing.T) {
	for _, c := range []struct {
		states []string
		gotBy  string // or "" if no node may get the kill
	}{
		{[]string{"ready", "other"}, "ready"},
		{[]string{"down", "not ready", "refuses", "no role", "ready"}, "ready"},
		{[]string{"not ready", "ready"}, "ready"},
		{[]string{"crashes", "ready"}, "crashes"},
		{[]string{"refuses", "ready"}, ""},
		{[]string{"untrusted", "ready"}, ""},
		{[]string{"down", "not ready"}, ""},
	} {
		client, posts := fakeNodes(t, c.states...)
		_, err := client.Kill(t.Context(), api.KillRequest{Subject: "bob"})
		if got := strings.Join(posts(), ", "); got != c.gotBy || (err == nil) != (c.gotBy == "ready") {
			t.Errorf("%q: the kill went to %q: %v", c.states, got, err)
		}
	}
}

func TestARequestAboutOneNodeNeverFailsOver(t *testing.T) {
	client, posts := fakeNodes(t, "down", "ready")
	kit.Must(client.Kill(t.Context(), api.KillRequest{Subject: "bob"}))(t)

	if _, err := client.Drain(t.Context(), api.DrainRequest{}); !standin.IsNeeded(err) || len(posts()) != 1 {
		t.Errorf("%v; requests went to %q", err, posts())
	}
}

func TestBadTokenConfigs(t *testing.T) {
	for want, config := range map[string]TokenConfig{
		"token is empty": {Nodes: []string{"a:1"}, Token: "\n"},
		"no node":        {Token: "t"},
		`"a"`:            {Nodes: []string{"a"}, Token: "t"},
		`"https://a"`:    {Nodes: []string{"b:1", "https://a"}, Token: "t"},
	} {
		if _, err := NewTokenClient(config); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", config, err)
		}
	}
}
