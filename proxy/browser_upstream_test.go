// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// beginRequest sends a request of alice on a new connection, and does not wait for the response.
func (r *rig) beginRequest(t *testing.T) *tls.Conn {
	t.Helper()
	c := r.dial("app")
	if _, err := io.WriteString(c, "GET / HTTP/1.1\r\nHost: app.test\r\nCookie: key=alice\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	return c
}

// No limit counts a dial whose browser has gone. So the dial must end with the browser's connection, and is no failure of the upstream.
func TestSlowDialEndsWithItsBrowser(t *testing.T) {
	for _, how := range []string{"the browser leaves", "the session ends"} {
		t.Run(how, func(t *testing.T) {
			noLeaks(t)
			silent := upstream(t, func(c *net.TCPConn) { _, _ = io.Copy(io.Discard, c) }) // never answers the handshake
			r, _ := webRig(t, nil, func(c *Config) {
				c.Services[0].Upstream = Upstream{Address: silent, TLS: &tls.Config{}, Timeout: time.Hour}
			})
			c := r.beginRequest(t)
			kit.Eventually(t, "the dial is under way", func() bool { _, relayed, _ := r.events(); return len(relayed) == 1 })
			if how == "the browser leaves" {
				c.Close()
			} else if !r.told() {
				t.Error("the browser was not told")
			}
			kit.Eventually(t, "the connection is gone", func() bool { return r.proxy.live.len() == 0 })
			if refused, _, released := r.events(); len(refused) != 0 || len(released) != 1 {
				t.Errorf("refused %v and released %v, want only one release", refused, released)
			}
		})
	}
}

// A browser can keep its connection for hours. Its requests must not go to an address that the application has left.
func TestReloadMovesBrowsersToTheNewUpstream(t *testing.T) {
	answer := func(name string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, name) } // the client reads it
	}
	next := httptest.NewServer(answer("new"))
	t.Cleanup(next.Close)
	var services []Service
	r, client := webRig(t, answer("old"), func(c *Config) { services = c.Services })
	text(t, r.as(t, client, "alice", "/", nil))
	services[0].Upstream.Address = next.Listener.Addr().String()
	if err := r.proxy.Update(services); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if got := text(t, r.as(t, client, "alice", "/", nil)); got != "200 new" {
			t.Fatalf("after the reload: %s", got)
		}
	}
	if _, relayed, released := r.events(); len(relayed) != 1 || len(released) != 0 {
		t.Errorf("want one record for the browser's connection: relayed %+v, released %+v", relayed, released)
	}
}
