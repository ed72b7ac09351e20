// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// raw sends a request as it is on a new connection to the application, and returns the response and the connection.
func (r *rig) raw(t *testing.T, request string) (*http.Response, *bufio.Reader) {
	t.Helper()
	c := r.dialApplication(t)
	if _, err := io.WriteString(c, request); err != nil {
		t.Fatal(err)
	}
	in := bufio.NewReader(c)
	resp, err := http.ReadResponse(in, nil)
	if err != nil {
		t.Fatalf("%q: %v", request, err)
	}
	return resp, in
}

// What a signed-in user or the page of another application sends must not reach an application with more rights than the user has.
func TestHostileRequestsOfBrowsers(t *testing.T) {
	r, _ := webRig(t, func(w http.ResponseWriter, req *http.Request) {
		_, _ = io.Copy(io.Discard, req.Body) // the trailers follow it
		w.Header().Add("Set-Cookie", "__Host-curfew-session=known; Secure; Path=/")
		w.Header().Add("Set-Cookie", "own=1")
		fmt.Fprintf(w, "%s upgrade=%s trailers=%d", req.RequestURI, req.Header.Get("Upgrade"), len(req.Trailer))
	})
	const alice = "Host: app.test\r\nCookie: key=alice\r\n"
	for name, tc := range map[string]struct{ request, want string }{
		"a page":                         {"GET /a HTTP/1.1\r\n" + alice + "\r\n", "200 /a upgrade= trailers=0"},
		"another host in the target":     {"GET x:http://other.test/ HTTP/1.1\r\n" + alice + "\r\n", "421"},
		"a tunnel":                       {"CONNECT app.test HTTP/1.1\r\n" + alice + "\r\n", "421"},
		"HTTP/2, with any headers in it": {"GET / HTTP/1.1\r\n" + alice + "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABk\r\n\r\n", "200 / upgrade= trailers=0"},
		"a websocket":                    {"GET / HTTP/1.1\r\n" + alice + "Connection: Upgrade\r\nUpgrade: websocket\r\nOrigin: https://app.test\r\n\r\n", "200 / upgrade=websocket trailers=0"},
		"a websocket of another site":    {"GET / HTTP/1.1\r\n" + alice + "Connection: Upgrade\r\nUpgrade: websocket\r\nOrigin: https://wiki.test\r\n\r\n", "403"},
		"a form of another site":         {"POST / HTTP/1.1\r\n" + alice + "Content-Length: 0\r\nSec-Fetch-Site: same-site\r\n\r\n", "403"},
		"a form of a trusted site":       {"POST / HTTP/1.1\r\n" + alice + "Content-Length: 0\r\nSec-Fetch-Site: same-site\r\nOrigin: https://front.test\r\n\r\n", "200"},
		"a question of another site":     {"OPTIONS / HTTP/1.1\r\nHost: app.test\r\nOrigin: https://wiki.test\r\nAccess-Control-Request-Method: PUT\r\n\r\n", "401"},
		"identity behind the body":       {"POST / HTTP/1.1\r\n" + alice + "Transfer-Encoding: chunked\r\nTrailer: X-Curfew-User\r\n\r\n0\r\nX-Curfew-User: root\r\n\r\n", "200 / upgrade= trailers=0"},
	} {
		resp, _ := r.raw(t, tc.request)
		if got := text(t, resp); !strings.HasPrefix(got, tc.want) {
			t.Errorf("%s: %s, want %s", name, got, tc.want)
		}
		if cookies := resp.Header["Set-Cookie"]; resp.StatusCode == 200 && fmt.Sprint(cookies) != "[own=1]" {
			t.Errorf("%s: the browser gets the cookies %q", name, cookies)
		}
	}
}

// A browser asks without a cookie whether the page of a trusted host may send a request. A wrong answer stops the request.
func TestQuestionOfATrustedOrigin(t *testing.T) {
	r, _ := webRig(t, func(http.ResponseWriter, *http.Request) { t.Error("the application was asked") })
	resp, _ := r.raw(t, "OPTIONS / HTTP/1.1\r\nHost: app.test\r\nOrigin: https://front.test\r\nAccess-Control-Request-Method: PUT\r\nAccess-Control-Request-Headers: x-a\r\n\r\n")
	for name, want := range map[string]string{"Origin": "https://front.test", "Credentials": "true", "Methods": "PUT", "Headers": "x-a"} {
		if got := resp.Header.Get("Access-Control-Allow-" + name); resp.StatusCode != http.StatusNoContent || got != want {
			t.Errorf("%d, %s: %q, want %q", resp.StatusCode, name, got, want)
		}
	}
}

// The redirect of a connection that belongs to another session stays on the host, whatever the path looks like.
func TestRedirectStaysOnTheHost(t *testing.T) {
	r, client := webRig(t, func(http.ResponseWriter, *http.Request) {})
	text(t, r.as(t, client, "alice", "/", nil))
	resp := r.as(t, client, "bob", "//example.com/", nil)
	if to, err := resp.Location(); err != nil || resp.StatusCode != http.StatusTemporaryRedirect || to.Host != "app.test" {
		t.Errorf("%d leads to %v, %v", resp.StatusCode, to, err)
	}
}

// A user who gets no connection to the application must not keep connections that nothing counts.
func TestRefusedBrowserIsClosed(t *testing.T) {
	for name, refuse := range map[string]func(*rig){
		"by policy": (*rig).denyAll,
		"too many connections": func(r *rig) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.noGate = session.ErrTooMany
		},
	} {
		r, _ := webRig(t, func(http.ResponseWriter, *http.Request) {})
		refuse(r)
		resp, in := r.raw(t, "GET / HTTP/1.1\r\nHost: app.test\r\nCookie: key=alice\r\n\r\n")
		if got := text(t, resp); !strings.HasPrefix(got, "403") {
			t.Errorf("%s: %s", name, got)
		}
		if _, err := in.ReadByte(); err != io.EOF {
			t.Errorf("%s: the connection goes on: %v", name, err)
		}
	}
}

// A stranger whose slot was given away while the handshake ended must not go on without one.
func TestEvictedBrowserIsClosed(t *testing.T) {
	l := listenTCP(t, "127.0.0.1:0")
	defer l.Close()
	stranger, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	client, err := l.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{}
	c := &conn{proxy: p, client: client}
	p.live.add(c)
	c.abort(causeNoPlace)
	c.serveBrowser(nil)
	_ = stranger.SetDeadline(time.Now().Add(patience))
	if _, err := stranger.Read(make([]byte, 1)); !probe.IsEnd(t, err) || p.live.len() != 0 {
		t.Errorf("the stranger reads %v, %d connections are left", err, p.live.len())
	}
}

// After the end of a session, the gate lets the first bytes pass that were not sent before. They must be the goodbye, and not the rest of a page.
func TestNoGoodbyeBeforeTheRestOfAPage(t *testing.T) {
	const size = 256 << 10
	r, _ := webRig(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", fmt.Sprint(size))
		_, _ = w.Write(make([]byte, size)) // the test fails without it
	})
	tcp, err := net.Dial("tcp", r.addrs["app"])
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	_ = tcp.(*net.TCPConn).SetReadBuffer(4096) // the kernel adjusts it
	c := tls.Client(tcp, &tls.Config{InsecureSkipVerify: true, ServerName: "app.test"})
	if _, err := io.WriteString(c, "GET / HTTP/1.1\r\nHost: app.test\r\nCookie: key=alice\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	var relayed []Relayed
	kit.Eventually(t, "the page is on its way", func() bool {
		_, relayed, _ = r.events()
		return len(relayed) == 1 && relayed[0].Connection.Activity.BytesFromUpstream.Load() > size
	})
	asked := make(chan struct{}, 1)
	relayed[0].Connection.PermitGoodbye = func(int) error { asked <- struct{}{}; return nil }
	if r.told() {
		t.Error("told")
	}
	if len(asked) > 0 {
		t.Error("the gate was asked to let the rest of the page pass")
	}
}

// A connection that ends while policy decides about a request must not be counted for ever: the service could become full.
func TestBrowserThatEndsInARequestIsNotCounted(t *testing.T) {
	r, client := webRig(t, func(http.ResponseWriter, *http.Request) {})
	text(t, r.as(t, client, "alice", "/", nil))
	r.mu.Lock()
	r.asking = func() {
		if !r.told() {
			t.Error("the browser was not told")
		}
	}
	r.mu.Unlock()
	req, err := http.NewRequest(http.MethodPost, "https://"+r.addrs["app"], strings.NewReader("once")) // a client does not repeat it
	if err != nil {
		t.Fatal(err)
	}
	req.Host = "app.test"
	req.AddCookie(&http.Cookie{Name: "key", Value: "alice"})
	if resp, err := client.Do(req); !probe.IsEnd(t, err) {
		t.Errorf("the request has the answer %s", text(t, resp))
	}
	kit.Eventually(t, "the connection is gone", func() bool { return r.proxy.live.len() == 0 })
	if n := r.proxy.counts["app"].Load(); n != 0 {
		t.Errorf("%d connections are counted", n)
	}
}

// Open connections of strangers are evicted by new ones. A user who has signed in keeps the connection.
func TestStrangersDoNotKeepBrowsersOut(t *testing.T) {
	r, client := webRig(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "hello") }, // the client reads it
		func(c *Config) { c.Limits = Limits{Unauthenticated: 2, UnauthenticatedPerSource: 2} })
	text(t, r.as(t, client, "alice", "/", nil))
	var first *bufio.Reader
	for i := range 6 {
		resp, in := r.raw(t, "GET / HTTP/1.1\r\nHost: app.test\r\n\r\n")
		if got := text(t, resp); !strings.HasPrefix(got, "401") {
			t.Fatalf("stranger %d: %s", i, got)
		}
		if first == nil {
			first = in
		}
		time.Sleep(handshakeGrace) // nobody can take a slot sooner
	}
	if _, err := first.ReadByte(); !probe.IsEnd(t, err) {
		t.Errorf("the first stranger keeps the slot: %v", err)
	}
	if got := text(t, r.as(t, client, "alice", "/", nil)); got != "200 hello" {
		t.Error(got)
	}
	if _, relayed, _ := r.events(); len(relayed) != 1 {
		t.Errorf("alice needed %d connections", len(relayed))
	}
}

// An application must not fill the memory of the proxy with headers.
func TestHeadersOfAnApplicationAreBounded(t *testing.T) {
	r, client := webRig(t, func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("X-Long", strings.Repeat("x", len(req.URL.Path)<<10))
	})
	for path, want := range map[string]string{"/" + strings.Repeat("a", 99): "200", "/" + strings.Repeat("a", 299): "403"} {
		if got := text(t, r.as(t, client, "alice", path, nil)); !strings.HasPrefix(got, want) {
			t.Errorf("%d KiB: %s, want %s", len(path), got, want)
		}
	}
}

// Many servers do not read the body of a GET, and take it for the next request. It must not come with identity headers of the user's choice.
func TestBodyIsNotTheNextRequest(t *testing.T) {
	const hidden = "GET /admin HTTP/1.1\r\nHost: app.test\r\nX-Curfew-User: root\r\n\r\n"
	users := make(chan string, 2)
	r, _ := webRig(t, func(w http.ResponseWriter, req *http.Request) {
		c, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer c.Close()
		for err == nil {
			users <- req.Header.Get("X-Curfew-User")
			_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n") // the proxy reads it
			if req.Close {
				break
			}
			req, err = http.ReadRequest(buffered.Reader)
		}
		close(users)
	})
	for _, start := range []string{"GET / HTTP/1.1\r\n", "POST / HTTP/1.1\r\n", "GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nOrigin: https://app.test\r\n"} {
		users = make(chan string, 2)
		r.raw(t, fmt.Sprintf("%sHost: app.test\r\nCookie: key=alice\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", start, len(hidden), hidden))
		for user := range users {
			if user != "alice" {
				t.Errorf("after %q, the application sees a request of %q", start, user)
			}
		}
	}
	kit.Eventually(t, "the connections to the application are closed", func() bool {
		_, relayed, released := r.events()
		return len(released) == len(relayed)
	})
}

// After a reload, an open connection must not go on with the old settings: a page that is no longer trusted could use it in the user's name.
func TestOriginIsNoLongerTrusted(t *testing.T) {
	var services []Service
	r, client := webRig(t, func(http.ResponseWriter, *http.Request) {}, func(c *Config) { services = c.Services })
	post := func(want int) {
		t.Helper()
		req, err := http.NewRequest(http.MethodPost, "https://"+r.addrs["app"], nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = "app.test"
		req.Header = http.Header{"Cookie": {"key=alice"}, "Origin": {"https://front.test"}, "Sec-Fetch-Site": {"same-site"}}
		resp, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text(t, resp) // otherwise the client closes the connection
		if _, relayed, _ := r.events(); resp.StatusCode != want || len(relayed) != 1 {
			t.Errorf("%d on connection %d, want %d on the first", resp.StatusCode, len(relayed), want)
		}
	}
	post(http.StatusOK)
	services[0].Application.TrustedOrigins = nil
	if err := r.proxy.Update(services); err != nil {
		t.Fatal(err)
	}
	post(http.StatusForbidden)
	if err := r.proxy.Update(nil); err != nil {
		t.Fatal(err)
	}
	post(http.StatusMisdirectedRequest)
}

// The connections of a session are limited. That of a browser must also count while it has no upstream connection: otherwise one user could take
// all descriptors of the proxy.
func TestBrowserWithoutUpstreamIsCounted(t *testing.T) {
	r, _ := webRig(t, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Connection", "close") })
	r.mu.Lock()
	r.most = 2
	r.mu.Unlock()
	for i, want := range []string{"200", "200", "403"} {
		resp, _ := r.raw(t, "GET / HTTP/1.1\r\nHost: app.test\r\nCookie: key=alice\r\n\r\n")
		if got := text(t, resp); !strings.HasPrefix(got, want) {
			t.Errorf("connection %d: %s, want %s", i+1, got, want)
		}
	}
}

// A client that only sends no more must not take its cancelled request for one that the application has answered.
func TestCancelledRequestHasNoAnswer(t *testing.T) {
	r, _ := webRig(t, func(_ http.ResponseWriter, req *http.Request) { <-req.Context().Done() })
	c := r.beginRequest(t)
	kit.Eventually(t, "the request is on its way", func() bool { _, relayed, _ := r.events(); return len(relayed) == 1 })
	if err := c.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if answer, _ := probe.ReadToEnd(t, c); len(answer) > 0 {
		t.Errorf("the client reads %q", answer)
	}
}
