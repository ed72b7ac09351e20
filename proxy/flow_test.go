// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// fillBuffers sends to a client that does not read, until all buffers are full.
func fillBuffers(t *testing.T, r *rig) *session.Connection {
	t.Helper()
	var conn *session.Connection
	last := uint64(0)
	kit.Eventually(t, "the flow stalls", func() bool {
		time.Sleep(20 * time.Millisecond)
		_, relayed, _ := r.events()
		if len(relayed) == 0 {
			return false
		}
		conn = relayed[0].Connection
		n := conn.Activity.BytesFromUpstream.Load()
		stopped := n > 0 && n == last
		last = n
		return stopped
	})
	return conn
}

// endless sends until it fails, and reports why.
func endless(failed chan<- error) func(halfCloser) {
	return func(c halfCloser) {
		for {
			if _, err := c.Write(make([]byte, 1<<16)); err != nil {
				failed <- err
				return
			}
		}
	}
}

// TestStalledAbort checks that a flow without any event can still be ended.
func TestStalledAbort(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		failed := make(chan error, 1)
		r := w.rig(t, endless(failed))
		c := w.open(r)
		fillBuffers(t, r).Relay.Abort()
		if err := <-failed; !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.EPIPE) {
			t.Errorf("the upstream sees %v", err)
		}
		r.wantRelease(1, session.ReasonDestroyed)
		c.Close()
	})
}

// TestStalledDestroy checks that a stalled flow notices if the kernel destroys the socket of either
// leg.
func TestStalledDestroy(t *testing.T) {
	kit.Need(t, kit.SocketDestroy)
	for _, end := range []string{"client", "upstream"} {
		t.Run(end, func(t *testing.T) {
			eachWay(t, func(t *testing.T, w way) {
				if w.name == "plain-plain" && end == "upstream" || w.max == tls.VersionTLS12 || w.upMax == tls.VersionTLS12 {
					return // goroutines notice the source's end only when they can go on
				}
				failed := make(chan error, 1)
				r := w.rig(t, endless(failed))
				c := w.open(r)
				fillBuffers(t, r)
				victim := r.lastSocket(clientEnd)
				if end == "upstream" {
					victim = r.lastSocket(upstreamEnd)
				}
				destroy(t, victim)
				<-failed
				r.wantRelease(1, session.ReasonDestroyed)
				c.Close()
			})
		})
	}
}

// TestDataAndReset checks that a flow ends if a reset follows the last data at once.
func TestDataAndReset(t *testing.T) {
	noLeaks(t)
	w := ways[0]
	r := w.rig(t, func(c halfCloser) {
		_, _ = io.ReadFull(c, make([]byte, 1))
		_, _ = c.Write([]byte("last"))
		_ = c.(*net.TCPConn).SetLinger(0)
	})

	// Several run at a time, because each reset waits for a delayed acknowledgement of the data.
	const total, atATime = 200, 10
	for ended := 0; ended < total; {
		var clients sync.WaitGroup
		for range atATime {
			c := w.open(r)
			clients.Go(func() {
				defer c.Close()
				_, _ = c.Write([]byte("x"))
				_, _ = io.Copy(io.Discard, c)
			})
		}
		clients.Wait()

		for range atATime {
			ended++
			r.wantRelease(ended, session.ReasonUpstreamClosed)
		}
	}
}

// TestDataAndEnd checks that no data is lost if the end of the stream follows at once.
func TestDataAndEnd(t *testing.T) {
	noLeaks(t)
	w := ways[0]
	r := w.rig(t, func(c halfCloser) {
		_, _ = io.ReadFull(c, make([]byte, 1))
		_, _ = c.Write([]byte("last"))
	})
	for i := range 200 {
		c := w.open(r)
		_, _ = c.Write([]byte("x"))
		if b, err := io.ReadAll(c); err != nil || string(b) != "last" {
			t.Fatalf("connection %d: %q, %v", i, b, err)
		}
		c.Close()
	}
}

// TestStalledHalfClosed checks that the loop does not spin. The kernel reports a hangup of a closed
// socket for as long as the other end stalls.
func TestStalledHalfClosed(t *testing.T) {
	const piece = 64 << 10
	w := ways[0]
	more := make(chan struct{})
	r := w.rig(t, func(c halfCloser) {
		_, _ = io.Copy(io.Discard, c)
		for range more {
			_, _ = c.Write(make([]byte, piece))
		}
	})
	c := w.open(r)
	if err := c.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	// Piece by piece, so that the last ones and the end behind them fit the proxy's socket.
	size, moved := int64(0), true
	for moved {
		more <- struct{}{}
		size += piece
		_, relayed, _ := r.events()
		a := &relayed[0].Connection.Activity
		for deadline := time.Now().Add(200 * time.Millisecond); ; time.Sleep(100 * time.Microsecond) {
			if moved = a.BytesFromUpstream.Load() == uint64(size); moved || time.Now().After(deadline) {
				break
			}
		}
	}
	close(more)
	r.wantHangup(t)
	before := processorTime(t)
	time.Sleep(300 * time.Millisecond)
	if spent := processorTime(t) - before; spent > 150*time.Millisecond {
		t.Errorf("%v of processor time in 300 ms of a stall", spent)
	}
	if n, err := io.Copy(io.Discard, c); n != size || err != nil {
		t.Errorf("%d bytes, %v", n, err)
	}
	r.wantRelease(1, session.ReasonClientClosed)
}

// wantHangup waits until the kernel reports that the upstream's socket is closed in both directions.
func (r *rig) wantHangup(t *testing.T) {
	t.Helper()
	fds := []unix.PollFd{{Fd: int32(r.proxy.live.snapshot()[0].flow.ends[upstreamEnd].fd)}}
	kit.Eventually(t, "a hangup", func() bool {
		_, err := unix.Poll(fds, 0)
		return err == nil && fds[0].Revents&unix.POLLHUP != 0
	})
}

func processorTime(t *testing.T) time.Duration {
	t.Helper()
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &ts); err != nil {
		t.Fatal(err)
	}
	return time.Duration(ts.Nano())
}

// TestFallback checks that goroutines relay the connection if a flow cannot get a descriptor.
func TestFallback(t *testing.T) {
	noLeaks(t)
	p := newLegPair(t, tls.TLS_AES_128_GCM_SHA256, false)
	p.leg.sock.tcp.Close()
	c := &conn{client: p.leg.sock.tcp, upstream: p.leg.sock.tcp}
	f := &flow{relay: &relay{conn: c, clientLeg: p.leg, upstreamLeg: p.leg}}
	if err := c.detach(f); !errors.Is(err, net.ErrClosed) || c.flow != nil {
		t.Fatalf("detach: %v", err)
	}
}
