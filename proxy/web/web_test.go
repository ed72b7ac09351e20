// SPDX-License-Identifier: Apache-2.0

package web

import (
	"bytes"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

// The end of each frame is recognised, in whatever pieces the frames come.
func TestFramesAreFollowed(t *testing.T) {
	frame := func(n int) string {
		switch {
		case n < 126:
			return string([]byte{0x81, byte(n)}) + strings.Repeat("x", n)
		case n < 1<<16:
			return string([]byte{0x82, 126, byte(n >> 8), byte(n)}) + strings.Repeat("x", n)
		}
		return string([]byte{0x82, 127, 0, 0, 0, 0, 0, byte(n >> 16), byte(n >> 8), byte(n)}) + strings.Repeat("x", n)
	}
	all, ends := "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n", map[int]bool{}
	for _, n := range []int{0, 1, 125, 126, 300, 1 << 16, 2} {
		ends[len(all)] = true
		all += frame(n)
	}
	ends[len(all)] = true
	for _, size := range []int{1, 2, 3, 7, 59, 100, 1 << 15} {
		f := &frames{}
		for at := 0; at < len(all); {
			next := min(at+size, len(all))
			f.follow([]byte(all[at:next]))
			if at = next; f.between() != ends[at] {
				t.Fatalf("pieces of %d: after %d bytes, between frames: %t", size, at, f.between())
			}
		}
	}
}

func TestCloseMessageFits(t *testing.T) {
	m := closeMessage(strings.Repeat("é", 100))
	if len(m) > 4+maxCloseReason || int(m[1]) != len(m)-2 || !bytes.HasSuffix(m, []byte("é")) {
		t.Errorf("%d bytes: %x", len(m), m)
	}
}

// An application must be able to trust the identity headers, and must not get the session cookie.
func TestHeadersForTheApplication(t *testing.T) {
	h := http.Header{
		"X-Curfew-User": {"root"}, "X_curfew_user": {"root"}, "X_Curfew-Groups": {"admins"}, "X-Curfew-New": {"a"}, "X.curfew.user": {"root"}, "X_forwarded_for": {"10.0.0.1"}, "Accept": {"text/html"},
		"Cookie": {"a=1; __Host-curfew-session=secret", `b="x y"; __Host-curfew-browser=other`},
	}
	new(Application).removeForeign(h)
	removeCookies(h)
	new(Application).addIdentity(h, &session.Session{Identity: session.Identity{Issuer: "https://idp.test",
		Subject: "alice", Email: "root@example.com ", Name: "Al\r\nice",
		Groups: []string{"dba", "guests,admins", " root", "ops", "root "}}}, "")
	delete(h, "X-Curfew-Session")
	want := http.Header{"Accept": {"text/html"}, "Cookie": {`a=1; b="x y"`}, "X-Curfew-Issuer": {"https://idp.test"},
		"X-Curfew-User": {"alice"}, "X-Curfew-Name": {"Al  ice"},
		"X-Curfew-Groups": {"dba,guests%2Cadmins,%20root,ops,root%20"}}
	if !maps.EqualFunc(h, want, slices.Equal) {
		t.Errorf("headers %q, want %q", h, want)
	}
}

func FuzzFrames(f *testing.F) {
	f.Add([]byte("\r\n\r\n\x81\x7f\xff\xff\xff\xff\xff\xff\xff\xff"), 3)
	f.Fuzz(func(_ *testing.T, data []byte, size int) {
		w := &frames{}
		for piece := range slices.Chunk(data, max(1, size)) {
			w.follow(piece)
		}
	})
}
