// SPDX-License-Identifier: Apache-2.0

//go:build linux

package sso

import (
	"context"
	"fmt"
	"html"
	"net"
	"net/http"
	"sync"
	"testing"

	"github.com/coder/websocket"

	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// Notes is a web application with a websocket.
type Notes struct {
	Addr  string
	Mu    sync.Mutex
	Ends  []session.Instant // of websockets
	Token string            // of the last request
}

const notesPage = `<!doctype html><title>Notes</title><h1>Notes of %s</h1><p id="groups">%s</p><p id="page">%s</p><p id="live"></p><p id="end"></p>
<script>
const socket = new WebSocket("wss://" + location.host + "/live");
socket.onmessage = e => document.querySelector("#live").textContent = e.data;
socket.onclose = e => {
	window.closedAt = Date.now();
	document.querySelector("#end").textContent = e.code + " " + e.reason;
};
</script>`

// StartNotes runs the application until the test ends.
func StartNotes(t *testing.T) *Notes {
	t.Helper()
	n := &Notes{}
	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	n.Addr = l.Addr().String()
	server := &http.Server{Handler: http.HandlerFunc(n.serve)}
	go func() { _ = server.Serve(l) }() // until Close
	t.Cleanup(func() { server.Close() })
	return n
}

func (n *Notes) serve(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/live" {
		n.live(w, r)
		return
	}
	if len(r.CookiesNamed("__Host-curfew-session")) > 0 {
		http.Error(w, "the application sees the session cookie", http.StatusInternalServerError)
		return
	}
	n.Mu.Lock()
	n.Token = r.Header.Get("X-Curfew-Token")
	n.Mu.Unlock()
	fmt.Fprintf(w, notesPage, html.EscapeString(r.Header.Get("X-Curfew-Name")), html.EscapeString(r.Header.Get("X-Curfew-Groups")), html.EscapeString(r.URL.RequestURI()))
}

func (n *Notes) live(w http.ResponseWriter, r *http.Request) {
	ws, err := websocket.Accept(w, r, nil)
	if err != nil {
		return
	}
	ctx := context.Background()
	_ = ws.Write(ctx, websocket.MessageText, []byte("connected")) // the read fails, too
	_, _, _ = ws.Read(ctx)                                        // until the end
	n.Mu.Lock()
	defer n.Mu.Unlock()
	n.Ends = append(n.Ends, hostclock.Clock{}.Boot())
}
