// SPDX-License-Identifier: Apache-2.0

//go:build linux

package gateway

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/quota"
)

// dialHTTP2 opens an HTTP/2 connection from 127.0.4.n.
func dialHTTP2(t *testing.T, addr string, n byte) *http.ClientConn {
	t.Helper()
	transport := &http.Transport{ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		DialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 4, n)}}).DialContext}
	c, err := transport.NewClientConn(t.Context(), "https", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// openStream returns when the header of the response has arrived.
func openStream(t *testing.T, c *http.ClientConn, url string) (*http.Response, error) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	res, err := c.RoundTrip(r)
	if err == nil && res.ProtoMajor != 2 {
		t.Fatal("negotiated ", res.Proto)
	}
	return res, err
}

// holdUntil returns a handler that sends its header at once, and ends when finish is closed.
func holdUntil(finish <-chan struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		select {
		case <-finish:
		case <-r.Context().Done():
		}
	}
}

func TestStreamsTakeSlots(t *testing.T) {
	s := newServer(holdUntil(nil))
	s.listener.ordinary = quota.NewSlots[*tls.Conn](quota.Limits{Total: 4, PerSource: 4, Grace: time.Hour}, nil)
	c := dialHTTP2(t, serve(t, s), 1)
	for i := range 6 {
		if _, err := openStream(t, c, "https://agent.test/"); (err == nil) != (i < 4) {
			t.Errorf("stream %d: %v", i+1, err)
		}
	}
	c.Close()
	for deadline := time.Now().Add(10 * time.Second); s.listener.ordinary.Len() > 0; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the slots are not released")
		}
	}
}

// The dashboard sends its other requests on the connection of a kill.
func TestLogoutKeepsItsPlaceBesideOtherStreams(t *testing.T) {
	finish := make(chan struct{})
	s := newServer(holdUntil(finish))
	s.listener.ordinary = quota.NewSlots[*tls.Conn](quota.Limits{Total: 4, PerSource: 4}, nil)
	addr := serve(t, s)
	admin := dialHTTP2(t, addr, 1)
	var streams []*http.Response
	for _, path := range []string{"/", logoutPath, "/"} {
		res, err := openStream(t, admin, "https://agent.test"+path)
		if err != nil {
			t.Fatal(err)
		}
		streams = append(streams, res)
	}
	for i := range byte(12) {
		_, _ = openStream(t, dialHTTP2(t, addr, 2+i), "https://agent.test/") // strangers evict each other
	}
	close(finish)
	if _, err := io.ReadAll(streams[1].Body); err != nil {
		t.Errorf("the logout was cut off: %v", err)
	}
}

func TestRequestForAnApplicationIsMisdirected(t *testing.T) {
	s := newServer(func(http.ResponseWriter, *http.Request) {})
	s.Misdirected = func(host string) bool { return host == "wiki.test" }
	c := dialHTTP2(t, serve(t, s), 1)
	for _, tc := range []struct {
		host string
		want int
	}{{"wiki.test", http.StatusMisdirectedRequest}, {"agent.test", http.StatusOK}} {
		if res, err := openStream(t, c, "https://"+tc.host+"/"); err != nil || res.StatusCode != tc.want {
			t.Errorf("%s: %v, %v", tc.host, res, err)
		}
	}
}

// The stream of events sets a deadline for each write, and can then be quiet for hours.
func TestQuietStreamOutlivesItsWriteDeadline(t *testing.T) {
	s := newServer(func(w http.ResponseWriter, _ *http.Request) {
		c := http.NewResponseController(w)
		_ = c.SetWriteDeadline(time.Now().Add(-time.Second)) // as if it had passed since the last write
		_ = c.SetWriteDeadline(time.Now().Add(time.Minute))
		_, _ = io.WriteString(w, "event") // the client reads it
	})
	res, err := openStream(t, dialHTTP2(t, serve(t, s), 1), "https://agent.test/")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(res.Body); string(got) != "event" {
		t.Errorf("%q, %v", got, err)
	}
}
