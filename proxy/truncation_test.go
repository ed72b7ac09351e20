// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"io"
	"net"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// These are the ways in which a stream can end for its reader.
const (
	complete = "complete" // close_notify, or the FIN of a plain peer
	cut      = "cut"      // a FIN without close_notify
	aborted  = "aborted"  // a reset
)

// readToEnd returns how many bytes came, and how the stream ended.
func readToEnd(c halfCloser) (int64, string) {
	n, err := io.Copy(io.Discard, struct{ io.Reader }{c})
	t, isTLS := c.(tlsHalfCloser)
	switch {
	case errors.Is(err, syscall.ECONNRESET):
		return n, aborted
	case err != nil:
		return n, err.Error()
	case isTLS && t.NetConn().(*watchedConn).finished.Load():
		return n, cut
	}
	return n, complete
}

// finish sends a FIN, without close_notify where c speaks TLS.
func finish(c halfCloser) error {
	if t, isTLS := c.(tlsHalfCloser); isTLS {
		return t.NetConn().(*watchedConn).CloseWrite()
	}
	return c.CloseWrite()
}

// expect returns how the end of a stream from one kind of peer must look to the other.
func expect(fromTLS, toTLS bool) string {
	switch {
	case !fromTLS:
		return complete
	case toTLS:
		return cut
	}
	return aborted
}

// TestTruncatedStreamLooksTruncated checks that a stream without close_notify, as from a killed peer, does not look complete
// to the other side. The data that was sent still arrives.
func TestTruncatedStreamLooksTruncated(t *testing.T) {
	const size = 128 << 10 // the sockets on the way hold as much, so all of it is queued when the end comes
	eachWay(t, func(t *testing.T, w way) {
		t.Run("client", func(t *testing.T) {
			sent, ends := make(chan struct{}), make(chan string, 1)
			r := w.rig(t, func(c halfCloser) {
				<-sent
				n, how := readToEnd(c)
				if n != size {
					t.Errorf("%d bytes came, want %d", n, size)
				}
				ends <- how
			})
			c := w.open(r)
			if _, err := c.Write(make([]byte, size)); err != nil {
				t.Fatal(err)
			}
			if err := finish(c); err != nil {
				t.Fatal(err)
			}
			close(sent)
			if how, want := <-ends, expect(w.max != 0, w.upstream); how != want {
				t.Errorf("the upstream's stream ended %s, want %s", how, want)
			}
			r.wantRelease(1, session.ReasonClientClosed)
		})
		t.Run("upstream", func(t *testing.T) {
			sent, read := make(chan struct{}), make(chan struct{})
			r := w.rig(t, func(c halfCloser) {
				_, _ = c.Write(make([]byte, size))
				_ = finish(c)
				close(sent)
				<-read
			})
			c := w.open(r)
			<-sent
			n, how := readToEnd(c)
			close(read)
			if want := expect(w.upstream, w.max != 0); n != size || how != want {
				t.Errorf("the client's stream ended %s after %d bytes, want %s", how, n, want)
			}
			c.Close()
			r.wantRelease(1, session.ReasonUpstreamClosed)
		})
	})
}

// TestAbortWhileTruncated checks that a connection can be ended while its upstream does not acknowledge the rest of a
// truncated stream.
func TestAbortWhileTruncated(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		if w.max == 0 || w.upstream {
			return // no reset is waiting
		}
		stop := make(chan struct{})
		r := w.rig(t, func(halfCloser) { <-stop })
		defer close(stop)
		c := w.open(r)
		_ = c.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		for err := error(nil); err == nil; { // until nothing fits any more
			_, err = c.Write(make([]byte, 1<<20))
		}
		_ = finish(c)
		_, relayed, _ := r.events()
		relayed[0].Connection.Relay.Abort()
		r.wantRelease(1, session.ReasonDestroyed)
	})
}

// TestOpenSSLEndsCompletely checks that the upstream sees a normal end when an OpenSSL client disconnects normally.
func TestOpenSSLEndsCompletely(t *testing.T) {
	ends := make(chan string, 1)
	r := newRig(t, func(r *rig, c *Config) {
		c.Services = []Service{{Name: "db", Listen: []string{r.addr("db")}, Upstream: Upstream{Address: upstream(t, func(c *net.TCPConn) {
			_, how := readToEnd(c)
			ends <- how
		})}}}
	})
	crt, key := writeCert(t, t.TempDir(), "client", r.client)
	cmd := exec.CommandContext(t.Context(), peers.Find(t, "openssl"), "s_client", "-connect", r.addrs["db"], "-cert", crt, "-key", key, "-brief")
	cmd.Stdin = strings.NewReader("hello\nQ\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if how := <-ends; how != complete {
		t.Errorf("the upstream's stream ended %s", how)
	}
}
