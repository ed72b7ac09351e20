// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/internal/session"
)

// fake is an agent with two live sessions and one that has ended.
type fake struct {
	mu      sync.Mutex
	killed  []api.KillRequest
	by      string
	listed  session.List
	created []api.CreateSessionRequest

	killGate chan struct{} // if set, Kill waits for it
	killErr  error
	killCtx  chan error // if set, gets the context's error at the end of Kill
}

var (
	idA   = mustID("aaaa000000000000000000000m")
	idB   = mustID("aaaa100000000000000000000m")
	idOld = mustID("zzzz000000000000000000000m")
	t0    = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
)

func mustID(s string) session.ID {
	id, err := session.ParseID(s)
	if err != nil {
		panic(err)
	}
	return id
}

func (f *fake) Services() []api.ServiceInfo {
	return []api.ServiceInfo{{Name: "db", Protocol: "postgres"}, {Name: "cache", Protocol: "tcp"}}
}

func (f *fake) Sessions(prefix string) []api.SessionInfo {
	return slices.DeleteFunc([]api.SessionInfo{
		{ID: idA, Identity: session.Identity{Subject: "alice"}, State: api.StateLive, Created: t0},
		{ID: idB, Identity: session.Identity{Subject: "bob"}, State: api.StateLive, Created: t0.Add(time.Minute)},
		{ID: idOld, Identity: session.Identity{Subject: "alice"}, State: api.StateEnded, Created: t0.Add(-time.Hour)},
	}, func(si api.SessionInfo) bool { return !strings.HasPrefix(si.ID.String(), prefix) })
}

// List returns the live sessions, whatever the list selects, and a total.
func (f *fake) List(l session.List) ([]api.SessionInfo, int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.listed = l
	if l.InUse && l.Subject == "bob" {
		return nil, 0
	}
	return f.Sessions("aaaa"), 7
}

func (f *fake) Connections() []api.ConnectionInfo {
	return []api.ConnectionInfo{
		{ID: 2, Session: idB, Subject: "bob", Service: "db", Opened: t0.Add(2 * time.Minute), Source: netip.MustParseAddrPort("10.0.0.2:1")},
		{ID: 1, Session: idA, Subject: "alice", Service: "db", Opened: t0.Add(time.Minute)},
		{ID: 3, Session: idA, Subject: "alice", Service: "cache", BytesFromUpstream: 9, Opened: t0.Add(3 * time.Minute)},
	}
}

func (f *fake) Kill(ctx context.Context, req api.KillRequest, by api.Caller) (api.KillResult, error) {
	if f.killGate != nil {
		<-f.killGate
	}
	if f.killCtx != nil {
		f.killCtx <- ctx.Err()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.killed, f.by = append(f.killed, req), by.Name
	return api.KillResult{Sessions: []session.ID{idA}, Destroyed: 2, Verified: true, Took: api.Seconds(time.Millisecond)}, f.killErr
}

func (f *fake) CreateSession(_ context.Context, req api.CreateSessionRequest, _ api.Caller) (api.CreateSessionResult, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.created = append(f.created, req)
	return api.CreateSessionResult{Session: api.SessionInfo{ID: idA, Key: req.Key}, CA: "pem", Gateway: "node1:8443"}, nil
}

func (f *fake) Status() api.Status { return api.Status{Node: "node1", Ready: true} }

// serve starts a server for f on a socket of its own, and stops it when the test ends.
func serve(t *testing.T, f *fake, change func(*Config)) (socket string, events *Events) {
	t.Helper()
	socket = filepath.Join(shortDir(t), "c.sock")
	events = NewEvents(64)
	cfg := Config{View: f, Actor: f, Events: events, Log: discard()}
	if change != nil {
		change(&cfg)
	}
	s := newTest(cfg)
	ln, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Serve(ctx, ln, s.AsRoot()) }()
	t.Cleanup(func() {
		cancel()
		select {
		case err := <-done:
			if err != nil {
				t.Errorf("Serve: %v", err)
			}
		case <-time.After(20 * time.Second):
			t.Error("Serve did not return")
		}
	})
	return socket, events
}

// shortDir returns a new directory that other users may enter. Its name is short, because the path
// of a socket has at most 108 bytes.
func shortDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "ctl")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}

func discard() *slog.Logger { return slog.New(slog.DiscardHandler) }

// newTest is New with defaults for an agent that this user has started, without a cluster.
func newTest(c Config) *Server {
	c.Settings = settings.NewLive(&settings.Proxy{Config: config.Default(), Owner: uint32(os.Geteuid())})
	c.Fanout = cmp.Or(c.Fanout, fanout.Alone("", ""))
	c.Places = cmp.Or[Places](c.Places, places{})
	c.Metrics = cmp.Or(c.Metrics, http.NotFoundHandler())
	return New(c)
}

// places has every node but db9, and no connectors.
type places struct{}

func (places) HasNode(name string) bool              { return name != "db9" }
func (places) SharesName(_, _ string) bool           { return false }
func (places) FindConnector(_, _ string) (_, _ bool) { return false, false }

// request sends what a control.Client can't. It decodes the response into result, or returns its *api.Error.
func request(t *testing.T, socket, method, path, body string, result any) error {
	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: true}
	req := httptest.NewRequestWithContext(t.Context(), method, "http://curfew"+path, strings.NewReader(body))
	resp, err := transport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	if resp.StatusCode == http.StatusOK {
		return json.NewDecoder(resp.Body).Decode(&result)
	}
	refusal := &api.Error{}
	return cmp.Or[error](json.NewDecoder(resp.Body).Decode(refusal), refusal)
}
