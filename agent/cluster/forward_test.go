// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

func tagOf(r *http.Request) string {
	tag, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/start/"), ".")
	return tag
}

func TestRequestReachesTheNodeOfItsTag(t *testing.T) {
	var cluster fanouttest.Cluster
	handlers := map[roster.ID]http.Handler{}
	for _, id := range []roster.ID{"old", "new", "front"} { // two members have one name
		f := newForwarder(cluster.Add(id, "gw"), slog.New(slog.DiscardHandler))
		askToForward.Handle(f.fanout, func(ctx context.Context, _ roster.ID, r forwardedRequest) (forwardedAnswer, error) {
			return f.Serve(ctx, r, true)
		})
		handlers[id] = f.Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, string(id))
		}), signIns{})
	}
	cluster.SetState("old", roster.Down)

	for tag, want := range map[string]string{"new": "new", "old": "unreachable", "front": "front", "unknown": "front"} {
		w := httptest.NewRecorder()
		handlers["front"].ServeHTTP(w, httptest.NewRequest("GET", "/start/"+tag+".secret", nil))
		if got := w.Body.String(); got != want {
			t.Errorf("the tag %s gets %q, want %q", tag, got, want)
		}
	}
}

// A node serves a forwarded request only if the request is about a sign-in that began at this node.
func TestServeForwarded(t *testing.T) {
	n := newForwarder(fanout.Alone("here", "gw1"), nil)
	about := func(uri string) forwardedRequest {
		return forwardedRequest{Method: "GET", Host: "agent.example", URI: uri, Source: "192.0.2.1:5",
			Header: http.Header{"Cookie": {"a=b"}}, Body: []byte("body")}
	}
	mine := "/start/here.secret"
	if _, err := n.Serve(t.Context(), about(mine), true); err == nil {
		t.Error("served before anything is")
	}
	served := 0
	here := http.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		served++
		body, _ := io.ReadAll(r.Body)
		if r.TLS == nil || r.RemoteAddr != "192.0.2.1:5" || r.Host != "agent.example" || r.Header.Get("Cookie") != "a=b" || string(body) != "body" || r.URL.Path != mine {
			t.Errorf("%+v, body %q", r, body)
		}
		w.Header().Set("Location", "https://idp")
		w.WriteHeader(http.StatusSeeOther)
	}))
	n.Handler(here, signIns{})
	a, err := n.Serve(t.Context(), about(mine), true)
	if err != nil || a.Status != http.StatusSeeOther || a.Header.Get("Location") != "https://idp" {
		t.Errorf("%+v, %v", a, err)
	}
	for name, request := range map[string]forwardedRequest{
		"another node's":    about("/start/there.secret"), // or two nodes would pass it to and fro
		"nobody's":          about("/start/secret"),
		"the session":       about("/v1/session"),
		"no address":        about(":"),
		"a bad certificate": {Method: "GET", URI: mine, Certificate: []byte("x")},
	} {
		if _, err := n.Serve(t.Context(), request, true); err == nil {
			t.Errorf("%s was served", name)
		}
	}
	if served != 1 {
		t.Errorf("served %d times", served)
	}
}

// A request that is too large for a sign-in is not forwarded.
func TestForwardedBodyIsBounded(t *testing.T) {
	r := httptest.NewRequest("POST", "/v1/login/complete", strings.NewReader(strings.Repeat("x", maxForwardedBody+1)))
	if _, err := requestOf(r); err == nil {
		t.Error("passed on")
	}
}

// signIns has no deputies.
type signIns struct{ SignIns }

func (signIns) NodeTagOf(r *http.Request) string { return tagOf(r) }
func (signIns) Begins(*http.Request) bool        { return false }
func (signIns) WriteUnreachable(w http.ResponseWriter, _ *http.Request) {
	_, _ = io.WriteString(w, "unreachable")
}
