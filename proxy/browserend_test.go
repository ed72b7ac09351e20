// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// endingApplication keeps /socket open until it gets the byte 'q'. It closes its connection after /once, and dies in
// the middle of /cut.
func endingApplication(w http.ResponseWriter, req *http.Request) {
	switch req.URL.Path {
	case "/once":
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			panic(err)
		}
		defer conn.Close()

		_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n") // the client reads it
	case "/cut":
		_, _ = io.WriteString(w, "the beginning") // the client reads it
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	case "/socket":
		conn, stream, err := http.NewResponseController(w).Hijack()
		if err != nil {
			panic(err)
		}
		defer conn.Close()

		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\n"+
			"Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = stream.ReadString('q') // or until the client closes
	}
}

// openSocket returns a connection that has switched protocols.
func (r *rig) openSocket(t *testing.T) *tls.Conn {
	t.Helper()
	c := r.dialApplication(t)
	const request = "GET /socket HTTP/1.1\r\nHost: app.test\r\nCookie: key=alice\r\nOrigin: https://app.test\r\n" +
		"Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
	if _, err := io.WriteString(c, request); err != nil {
		t.Fatal(err)
	}
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil || response.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("%+v, %v", response, err)
	}
	return c
}

// A web connection ends for the same reasons as a TCP connection.
func TestReasonsOfWebConnections(t *testing.T) {
	windDown := func(t *testing.T, r *rig) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		if err := r.proxy.WindDown(ctx); err != nil {
			t.Error(err)
		}
	}
	relayOf := func(r *rig) session.Relay {
		_, relayed, _ := r.events()
		return relayed[0].Connection.Relay
	}

	for name, tc := range map[string]struct {
		want session.Reason
		end  func(*testing.T, *rig, *http.Client)
	}{
		"idle at shutdown": {session.ReasonDrain, func(t *testing.T, r *rig, client *http.Client) {
			text(t, r.as(t, client, "alice", "/", nil))
			windDown(t, r)
		}},
		"idle HTTP/2 at shutdown": {session.ReasonDrain, func(t *testing.T, r *rig, _ *http.Client) {
			client, _ := r.http2(t)
			text(t, r.as(t, client, "alice", "/", nil))
			windDown(t, r)
		}},
		"upgraded, at the end of the drain": {session.ReasonDrain, func(t *testing.T, r *rig, _ *http.Client) {
			r.openSocket(t)
			r.proxy.cutAll()
		}},
		"last request to an old process": {session.ReasonDrain, func(t *testing.T, r *rig, client *http.Client) {
			r.proxy.web.CloseAfterRequests()
			text(t, r.as(t, client, "alice", "/", nil))
		}},
		"client leaves an old process": {session.ReasonClientClosed, func(t *testing.T, r *rig, client *http.Client) {
			text(t, r.as(t, client, "alice", "/", nil))
			r.proxy.web.CloseAfterRequests()
			client.CloseIdleConnections()
		}},
		"aborted": {session.ReasonDestroyed, func(t *testing.T, r *rig, client *http.Client) {
			text(t, r.as(t, client, "alice", "/", nil))
			relayOf(r).Abort()
		}},
		"client closes after the application": {session.ReasonClientClosed, func(t *testing.T, r *rig, client *http.Client) {
			text(t, r.as(t, client, "alice", "/once", nil))
			kit.Eventually(t, "the proxy closes its side", func() bool { return infoOf(r.lastSocket(upstreamEnd)).State == 0 })
			client.CloseIdleConnections()
		}},
		"application dies in a response": {session.ReasonUpstreamClosed, func(t *testing.T, r *rig, client *http.Client) {
			_, _ = io.ReadAll(r.as(t, client, "alice", "/cut", nil).Body) // it is incomplete
		}},
		"client breaks TLS": {session.ReasonRelayError, func(t *testing.T, r *rig, _ *http.Client) {
			c := r.dialApplication(t)
			sendRaw(t, c, "GET / HTTP/1.1\r\nHost: app.test\r\nCookie: key=alice\r\n\r\n")
			_, _ = io.WriteString(c.NetConn(), "this is no record of TLS") // the release shows that
		}},
		"client closes an upgraded one": {session.ReasonClientClosed, func(t *testing.T, r *rig, _ *http.Client) {
			c := r.openSocket(t)
			_ = c.CloseWrite()   // the release shows that
			_, _ = io.ReadAll(c) // until the application closes, too
		}},
		"application closes an upgraded one": {session.ReasonUpstreamClosed, func(t *testing.T, r *rig, _ *http.Client) {
			c := r.openSocket(t)
			_, _ = io.WriteString(c, "q") // the release shows that
			_, _ = io.ReadAll(c)
			c.Close()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r, client := webRig(t, endingApplication)
			tc.end(t, r, client)
			r.wantRelease(1, tc.want)
		})
	}
}
