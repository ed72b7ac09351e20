// SPDX-License-Identifier: Apache-2.0

//go:build linux

package grants

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// startWiki starts an application with a stream and a websocket that never end.
func startWiki(t *testing.T) (address string) {
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("/admin/stream", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	mux.HandleFunc("/admin/socket", func(w http.ResponseWriter, r *http.Request) {
		if ws, err := websocket.Accept(w, r, nil); err == nil {
			<-ws.CloseRead(r.Context()).Done()
		}
	})

	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func (o *office) testRuleAboutPaths(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()

	site := "https://" + strings.Replace(o.host.Gateway, "127.0.0.1", "wiki.curfew.test", 1)
	o.alice.Browser.On(func(to string) (net.Conn, error) {
		return net.Dial("tcp", strings.Replace(to, "wiki.curfew.test", "127.0.0.1", 1))
	})
	visit := func(path string, status int) string {
		t.Helper()
		page, err := o.alice.Browser.Walk(ctx, site+path, nil)
		if err != nil || page.Status != status {
			t.Fatalf("%s: %+v, %v", path, page, err)
		}
		return page.Body
	}
	visit("/.curfew/sign-in", http.StatusOK)
	mustContain(t, visit("/admin/", http.StatusForbidden), o.hint())

	client := o.alice.Browser.Client()
	client.Timeout = harness.Timeout // it includes the life of the stream
	transport := client.Transport.(*http.Transport).Clone()
	transport.DisableKeepAlives = false
	defer transport.CloseIdleConnections()
	get := func(path string) {
		answer, err := (&http.Client{Transport: transport, Jar: client.Jar, Timeout: harness.Timeout}).Get(site + path)
		kit.Check(t, err)
		answer.Body.Close()
	}

	// The connection is older than the grant.
	get("/")
	id := o.give(t)
	get("/admin/users")
	sso.MustAudit(t, o.host, "request", id+`\): GET /admin/users`)
	sso.WaitForText(t, id, func() harness.Result { return o.host.Curfew(t, "audit", "accesses") })
	if opened := o.host.MustCurfew(t, "audit", "--action", "connection").Stdout; strings.Contains(opened, id) {
		t.Errorf("the browser has opened a new connection:\n%s", opened)
	}

	stream := kit.Must(client.Get(site + "/admin/stream"))(t)
	defer stream.Body.Close()
	socket, _, err := websocket.Dial(ctx, site+"/admin/socket", &websocket.DialOptions{HTTPClient: client})
	kit.Check(t, err)
	defer socket.CloseNow()

	mustContain(t, revoke(t, o.gateway, id), "1 connection and 1 web request ended")
	if _, _, err := socket.Read(ctx); err == nil || !strings.Contains(err.Error(), "revoked") {
		t.Errorf("the websocket: %v", err)
	}
	if _, err := io.ReadAll(stream.Body); probe.StateOf(err) == probe.Hangs {
		t.Error("the stream goes on")
	}
	visit("/admin/", http.StatusForbidden)
	visit("/", http.StatusOK)
}
