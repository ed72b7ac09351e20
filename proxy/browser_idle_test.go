// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// countingGate counts how often its connections note activity.
type countingGate struct {
	*fakes
	both bool
	uses useCount
}

// useCount is the time of the last activity, on a clock that ticks whenever it is read.
type useCount struct {
	ticks atomic.Int64
	last  atomic.Pointer[session.Activity]
	opens atomic.Int64 // connections whose opening is activity
}

func (u *useCount) Load() int64 {
	if a := u.last.Load(); a != nil {
		return u.opens.Load() + int64(a.LastUse())
	}
	return 0
}

func (g *countingGate) Register(c *session.Connection, client, up *net.TCPConn) (func(session.Reason, error), error) {
	if !c.Passive {
		g.uses.opens.Add(1)
	}
	g.uses.last.Store(&c.Activity)
	c.Activity.Both, c.Activity.Now = g.both, func() session.Instant { return session.Instant(g.uses.ticks.Add(1)) }
	return g.fakes.Register(c, client, up)
}

// idleRig serves an application that ignores /poll and all below /api/. Setting is "both", "keepalives" or empty.
func idleRig(t *testing.T, setting string, app http.HandlerFunc) (*rig, *http.Client, *useCount) {
	gate := &countingGate{both: setting == "both"}
	r, client := webRig(t, app, func(c *Config) {
		gate.fakes, c.Gate = c.Gate.(*rig).fakes, gate
		c.Services[0].Application.IdleIgnore = []string{"/poll", "/api/"}
		c.Services[0].CountKeepAlives = setting == "keepalives"
	})
	return r, client, &gate.uses
}

func TestWhichBrowserRequestsAreActivity(t *testing.T) {
	const watched = "Cookie: __Host-curfew-watched=\"\r\n"
	for _, tc := range []struct {
		setting, path, header string
		want                  bool
	}{
		{"", "/", "", true},
		{"", "/poll?a", "", false},
		{"", "/poll/more", "", true},
		{"", "/api/kernels", "", false},
		{"", "/own", "", false},
		{"", "/", watched, false},
		{"", "/", watched + "Sec-Fetch-User: ?1\r\n", true},
		{"", "/", watched + "Cookie: __Host-curfew-unseen-policy=1\r\n", true},
		{"", "/", watched + "Cookie: __Host-curfew-unseen-frame=1\r\n", true},
		{"", "/", watched + "Cookie: __Host-curfew-unseen-frame=1\r\nUpgrade: websocket\r\n", false},
		{"", "/", "Accept: text/event-stream\r\n", false},
		{"both", "/", "Accept: text/event-stream\r\n", true},
		{"both", "/poll", "", false},
		{"keepalives", "/poll", watched, true},
	} {
		r, _, uses := idleRig(t, tc.setting, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") })
		resp, _ := r.raw(t, "GET "+tc.path+" HTTP/1.1\r\nHost: app.test\r\nCookie: key=alice\r\n"+tc.header+"\r\n")
		if got := text(t, resp); !strings.HasPrefix(got, "200") || (uses.Load() > 0) != tc.want {
			t.Errorf("%+v: %s, %d uses", tc, got, uses.Load())
		}
	}
}

func TestWhichBrowserResponsesAreActivity(t *testing.T) {
	for _, tc := range []struct {
		setting, name, value string
		size                 int
		want                 bool
	}{
		{"", "Content-Type", "text/event-stream", 1 << 20, false},
		{"both", "Content-Type", "text/event-stream", 10, true},
		{"", "Content-Type", "application/x-ndjson", 10, false},
		{"", "Content-Type", "application/zip", 1 << 20, true},
		{"", "Content-Length", "10", 10, true},
		{"", "Content-Disposition", "attachment", 10, true},
	} {
		rest := make(chan struct{})
		r, client, uses := idleRig(t, tc.setting, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(tc.name, tc.value)
			w.(http.Flusher).Flush()
			<-rest
			_, _ = w.Write(make([]byte, tc.size)) // the client reads it
		})
		const started = 2 // the request, and the start of the answer
		go func() {
			defer close(rest)
			kit.Eventually(t, "the answer starts", func() bool { return uses.Load() >= started })
		}()
		text(t, r.as(t, client, "alice", "/", nil))
		if (uses.Load() > started) != tc.want {
			t.Errorf("%+v: %d uses", tc, uses.Load())
		}
	}
}

func TestUploadOfABrowserIsActivity(t *testing.T) {
	r, client, uses := idleRig(t, "", func(_ http.ResponseWriter, req *http.Request) {
		_, _ = io.Copy(io.Discard, req.Body) // the proxy sends it
	})
	if text(t, r.as(t, client, "alice", "/", strings.NewReader(strings.Repeat("x", 1<<20)))); uses.Load() < 10 {
		t.Errorf("%d uses", uses.Load())
	}
}

func TestWhichUploadsOfAWatchedBrowserAreActivity(t *testing.T) {
	for _, tc := range []struct {
		name, path     string
		requests, size int
		want           bool
	}{
		{"a file", "/", 1, 256 << 10, true},
		{"a file in chunks", "/", 3, 100 << 10, true},
		{"a draft", "/", 1, 100 << 10, false},
		{"the queries of a dashboard", "/", 50, 16 << 10, false},
		{"an ignored path", "/poll", 1, 1 << 20, false},
	} {
		r, _, uses := idleRig(t, "", func(w http.ResponseWriter, req *http.Request) {
			_, _ = io.Copy(io.Discard, req.Body) // the proxy sends it
			_, _ = w.Write(make([]byte, 1<<20))  // the client reads it
		})
		request := fmt.Sprintf("POST %s HTTP/1.1\r\nHost: app.test\r\nCookie: key=alice; __Host-curfew-watched=1\r\n"+
			"Content-Length: %d\r\n\r\n%s", tc.path, tc.size, strings.Repeat("x", tc.size))

		c := r.dial("app")
		for range tc.requests {
			if got := text(t, ask(t, c, nil, request)); !strings.HasPrefix(got, "200") {
				t.Fatalf("%s: %.100s", tc.name, got)
			}
		}
		c.Close()

		if (uses.Load() > 0) != tc.want {
			t.Errorf("%s: %d uses", tc.name, uses.Load())
		}
	}
}

func TestWhichBrowserFramesAreActivity(t *testing.T) {
	const pong, message = "\x8a\x81\x01\x01\x01\x01x", "\x81\x81\x01\x01\x01\x01x"
	for _, tc := range []struct {
		setting, path, frames string
		want                  bool
	}{
		{"", "/", pong + pong, false},
		{"both", "/", pong, false},
		{"keepalives", "/", pong, true},
		{"", "/", pong + message, true},
		{"", "/poll", message, false},
	} {
		r, _, uses := idleRig(t, tc.setting, func(w http.ResponseWriter, _ *http.Request) {
			c, _, _ := http.NewResponseController(w).Hijack()
			defer c.Close()
			fmt.Fprint(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			_, _ = io.Copy(c, c) // until the end
		})
		c := r.dial("app")
		ask(t, c, nil, "GET "+tc.path+" HTTP/1.1\r\nHost: app.test\r\nCookie: key=alice\r\n"+
			"Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		before := uses.Load()
		fmt.Fprint(c, tc.frames)
		if _, err := io.ReadFull(c, make([]byte, len(tc.frames))); err != nil || (uses.Load() > before) != tc.want {
			t.Errorf("%#v: %d uses, %v", tc, uses.Load()-before, err)
		}
		c.Close()
	}
}
