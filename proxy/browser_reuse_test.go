// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestBrowserBodiesReuseTheUpstream(t *testing.T) {
	r, client := webRig(t, func(w http.ResponseWriter, req *http.Request) {
		_, _ = io.Copy(io.Discard, req.Body) // the proxy sends it
		if req.URL.Path == "/refuse" {
			w.WriteHeader(http.StatusForbidden)
		}
		fmt.Fprint(w, req.RemoteAddr)
	})
	from := func(path, body string) string {
		_, address, _ := strings.Cut(text(t, r.as(t, client, "alice", path, strings.NewReader(body))), " ")
		return address
	}
	for _, tc := range []struct {
		path, body string
		reused     bool
	}{
		{"/", `{"a": 1}`, true},
		{"/", "--x\r\nContent-Disposition: form-data; name=a\r\n\r\nb\r\n--x--\r\n", true},
		{"/refuse", `{"a": 1}`, false},
		{"/", "GET /admin HTTP/1.1\r\n\r\n", false},
		{"/", strings.Repeat("x", 1<<20), false},
	} {
		if reused := from(tc.path, tc.body) == from("/", "a=1"); reused != tc.reused {
			t.Errorf("%s with %.30q: reused is %t", tc.path, tc.body, reused)
		}
	}
	before := from("/", "DEL")
	req, _ := http.NewRequest("ETE", "https://"+r.addrs["app"], nil)
	req.Host = "app.test"
	req.AddCookie(&http.Cookie{Name: "key", Value: "alice"})
	if resp, err := client.Do(req); err != nil || strings.HasSuffix(text(t, resp), before) {
		t.Errorf("a method that a body can prefix used the same connection; %v", err)
	}
	if _, relayed, released := r.events(); len(relayed) != 1 || len(released) != 0 {
		t.Errorf("%d records were opened and %d closed for one connection", len(relayed), len(released))
	}
}

// answerOne reads a request and answers it.
func answerOne(c net.Conn, in *bufio.Reader) bool {
	req, err := http.ReadRequest(in)
	if err != nil {
		return false
	}
	_, _ = io.Copy(io.Discard, req.Body) // the next read fails, too
	_, err = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
	return err == nil
}

// The application closes each connection after one response, and does not announce that.
func TestBrowserGetsNoErrorForAClosedUpstream(t *testing.T) {
	var served atomic.Int32
	app := upstream(t, func(c *net.TCPConn) {
		raw, _ := c.SyscallConn()
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_CORK, 1) })
		if answerOne(c, bufio.NewReader(c)) { // with the cork, the response and the close are one segment
			served.Add(1)
		}
	})
	r, client := webRig(t, nil, func(c *Config) { c.Services[0].Upstream.Address = app })
	for i := range 300 {
		if got := text(t, r.as(t, client, "alice", "/", strings.NewReader("a=1"))); got != "200 " {
			t.Fatalf("request %d: %s", i, got)
		}
	}
	if n := served.Load(); n != 300 {
		t.Errorf("the application got %d requests", n)
	}
}

// An application that fails after it has read a request may have acted. Only a safe request is sent again.
func TestBrowserRequestIsNotSentTwice(t *testing.T) {
	for _, reset := range []bool{false, true} {
		app := upstream(t, func(c *net.TCPConn) {
			in := bufio.NewReader(c)
			if !answerOne(c, in) {
				return
			}
			if req, err := http.ReadRequest(in); err == nil {
				_, _ = io.Copy(io.Discard, req.Body) // the proxy sends it
			}
			if reset {
				_ = c.SetLinger(0)
			}
		})
		r, client := webRig(t, nil, func(c *Config) { c.Services[0].Upstream.Address = app })
		for range 2 {
			if got := text(t, r.as(t, client, "alice", "/", nil)); got != "200 " {
				t.Errorf("GET: %s", got)
			}
		}
		if got := text(t, r.as(t, client, "alice", "/", strings.NewReader("a=1"))); !strings.HasPrefix(got, "403") {
			t.Errorf("POST, reset %t: %s", reset, got)
		}
	}
}

func TestBrowserUpstreamKnowsWhatMissedTheApplication(t *testing.T) {
	l := listenTCP(t, "127.0.0.1:0")
	defer l.Close()
	for _, closesFirst := range []bool{true, false} {
		tcp, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
		if err != nil {
			t.Fatal(err)
		}
		app, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		up := &upstreamConn{Conn: tcp, tcp: tcp, activity: &session.Activity{}, sockets: new(socketSet),
			closed: func(*delivery) {}}
		if up.Mark(); closesFirst {
			app.Close()
		}
		_, _ = up.Write([]byte("x"))     // it may fail
		_, _ = app.Read(make([]byte, 1)) // so may this
		app.Close()
		_, _ = up.Read(make([]byte, 1)) // waits for the close
		if up.Close(); up.Undelivered() != closesFirst {
			t.Errorf("the application closes first: %t; undelivered: %t", closesFirst, up.Undelivered())
		}
	}
}
