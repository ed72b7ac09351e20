// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bytes"
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/curfew-proxy/curfew/test/kit"
)

// stalledBrowser is an HTTP/2 client that sends no bodies, and gives responses no room for theirs.
type stalledBrowser struct {
	conn    *tls.Conn
	frames  *http2.Framer
	block   bytes.Buffer
	encoder *hpack.Encoder
	streams uint32
	small   bool // its requests have no further cookies
}

func (r *rig) stalledBrowser(t *testing.T) *stalledBrowser {
	t.Helper()
	config := &tls.Config{InsecureSkipVerify: true, ServerName: "app.test", NextProtos: []string{"h2"}}
	c, err := tls.Dial("tcp", r.addrs["app"], config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(patience))
	b := &stalledBrowser{conn: c, frames: http2.NewFramer(c, c)}
	b.encoder = hpack.NewEncoder(&b.block)
	_, _ = io.WriteString(c, http2.ClientPreface) // the next write fails, too
	if err := b.frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize}); err != nil {
		t.Fatal(err)
	}
	return b
}

// begin sends a request with 60 kB of cookies. After the first one, that takes about 30 bytes.
func (b *stalledBrowser) begin(t *testing.T, user, method, path string) {
	t.Helper()
	b.block.Reset()
	field := func(name, value string) { _ = b.encoder.WriteField(hpack.HeaderField{Name: name, Value: value}) }
	field(":method", method)
	field(":scheme", "https")
	field(":authority", "app.test")
	field(":path", path)
	field("cookie", "key="+user)
	for i := 0; i < 20 && !b.small; i++ {
		field("cookie", "a="+strings.Repeat("x", 3000))
	}
	if method == http.MethodPost {
		field("content-length", "65536")
	}
	b.streams++
	err := b.frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 2*b.streams - 1, BlockFragment: b.block.Bytes(),
		EndHeaders: true, EndStream: method != http.MethodPost})
	if err != nil {
		t.Fatal(err)
	}
}

// answered waits until a request gets the header of a response, or is reset.
func (b *stalledBrowser) answered(t *testing.T) bool {
	t.Helper()
	for {
		frame, err := b.frames.ReadFrame()
		if err != nil {
			t.Fatal("no request is answered or reset: ", err)
		}
		if kind := frame.Header().Type; kind == http2.FrameHeaders || kind == http2.FrameRSTStream {
			return kind == http2.FrameHeaders
		}
	}
}

// get reports whether a new request is answered.
func (b *stalledBrowser) get(t *testing.T, user, path string) bool {
	t.Helper()
	b.begin(t, user, http.MethodGet, path)
	return b.answered(t)
}

func TestUnfinishedPostsAreLimited(t *testing.T) {
	r, _ := webRig(t, eventStream)
	b := r.stalledBrowser(t)
	for range 240 {
		b.begin(t, "alice", http.MethodPost, "/")
	}
	if b.answered(t) {
		t.Error("a request without its body is answered")
	}
}

func TestUnreadAnswersAreLimitedForEachPerson(t *testing.T) {
	for name, path := range map[string]string{"of the application": "/", "of the proxy": "/own"} {
		t.Run(name, func(t *testing.T) {
			r, _ := webRig(t, eventStream)
			var browsers []*stalledBrowser
			refused := 0
			for range 4 {
				b := r.stalledBrowser(t)
				browsers = append(browsers, b)
				if !b.get(t, "alice", "/") {
					t.Fatal("the first request of a connection is refused")
				}
				for range 100 {
					if !b.get(t, "alice", path) {
						refused++
					}
				}
			}
			if refused < 100 || refused > 200 {
				t.Errorf("%d of 400 requests are refused", refused)
			}
			if b := r.stalledBrowser(t); !b.get(t, "bob", "/") || !b.get(t, "bob", path) {
				t.Error("another person is refused")
			}
			browsers[0].conn.Close()
			kit.Eventually(t, "alice is served again", func() bool { return browsers[3].get(t, "alice", path) })
		})
	}
}

// The handler of a small request returns before the client has taken the answer.
func TestUnreadAnswersToSmallRequestsAreLimited(t *testing.T) {
	r, _ := webRig(t, eventStream)
	var browsers []*stalledBrowser
	served := 0
	for ; served < 3000; served++ {
		if served%200 == 0 {
			browsers = append(browsers, r.stalledBrowser(t))
			browsers[served/200].small = true
		}
		if !browsers[served/200].get(t, "alice", "/") {
			break
		}
	}
	if served < 1800 || served > 2100 {
		t.Fatalf("%d requests are served", served)
	}
	browsers[0].conn.Close()
	kit.Eventually(t, "alice is served again", func() bool { return browsers[served/200].get(t, "alice", "/") })
}

// A navigation cancels requests while answers wait. Those must not count as streams without a handler.
func TestCancelledRequestsLeaveTheConnectionUsable(t *testing.T) {
	var waiting atomic.Int32
	r, _ := webRig(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/wait" {
			waiting.Add(1)
			<-r.Context().Done()
			waiting.Add(-1)
		}
		_, _ = io.WriteString(w, "hello")
	})
	b := r.stalledBrowser(t)
	b.small = true
	for range 10 {
		b.get(t, "alice", "/")
	}
	var resets bytes.Buffer
	for range 20 {
		b.begin(t, "alice", http.MethodGet, "/wait")
		_ = http2.NewFramer(&resets, nil).WriteRSTStream(2*b.streams-1, http2.ErrCodeCancel)
	}
	kit.Eventually(t, "all requests wait", func() bool { return waiting.Load() == 20 })
	_, _ = b.conn.Write(resets.Bytes())
	kit.Eventually(t, "all are cancelled", func() bool { return waiting.Load() == 0 })
	if !b.get(t, "alice", "/") {
		t.Error("the next request is refused")
	}
}

// A far browser sends that much in one round trip.
func TestUploadNeedsNoWindowUpdateForThreeMiB(t *testing.T) {
	r, _ := webRig(t, eventStream)
	b := r.stalledBrowser(t)

	frame, err := b.frames.ReadFrame()
	if err != nil {
		t.Fatal(err)
	}
	ofStream, _ := frame.(*http2.SettingsFrame).Value(http2.SettingInitialWindowSize)
	for frame.Header().Type != http2.FrameWindowUpdate {
		if frame, err = b.frames.ReadFrame(); err != nil {
			t.Fatal(err)
		}
	}

	if window := min(ofStream, frame.(*http2.WindowUpdateFrame).Increment); window < 3<<20 {
		t.Errorf("the window has %d bytes", window)
	}
}
