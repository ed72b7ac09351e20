// SPDX-License-Identifier: Apache-2.0

//go:build linux

package bpf

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// received returns the bytes that reach the far end until none has come for a while.
func received(t *testing.T, p pair) int {
	t.Helper()
	total, buf := 0, make([]byte, 1<<20)
	for {
		_ = p.far.SetReadDeadline(time.Now().Add(300 * time.Millisecond)) // fails on a dead socket, as the read will
		n, err := p.far.Read(buf)
		total += n
		if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, io.EOF) || errors.Is(err, unix.ECONNRESET) {
			return total
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestGoodbyePassesOnceAfterTheEnd(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.connect("tcp4")
	r.open(1, time.Hour)
	r.tag(&p, 1, 0)
	r.proxy.do(order{Do: "goodbye", Conn: p.conn}) // has no effect before the end
	r.proxy.do(order{Do: "end", Number: 1})
	r.proxy.do(order{Do: "goodbye", Conn: p.conn})
	r.proxy.refused(os.ErrExist, order{Do: "goodbye", Conn: p.conn})
	r.proxy.do(order{Do: "write", Conn: p.conn, Bytes: 300})
	r.proxy.do(order{Do: "write", Conn: p.conn, Bytes: 300})
	if n := received(t, p); n != 300 {
		t.Errorf("%d bytes arrived: want the first 300 of 600, because together they are too long", n)
	}
	if _, err := p.far.Write(make([]byte, 100)); err != nil {
		t.Fatal(err)
	}
	if a := r.proxy.try(order{Do: "read", Conn: p.conn, Bytes: 1}); a.Bytes != 0 {
		t.Error("payload of the client passes during the goodbye")
	}
	if s := r.stats(); s.Goodbyes == 0 {
		t.Errorf("counters: %+v", s)
	}
}

// The socket's buffer is full when the session ends, and the proxy process asks for a goodbye all the same.
func TestGoodbyeDoesNotReleaseQueuedPayload(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.connect("tcp4")
	r.open(1, time.Hour)
	r.tag(&p, 1, 0)
	r.proxy.do(order{Do: "pump", Conn: p.conn})
	if _, err := io.ReadFull(p.far, make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
	r.proxy.do(order{Do: "end", Number: 1})
	received(t, p)
	r.proxy.do(order{Do: "goodbye", Conn: p.conn})
	if n := received(t, p); n > 512 {
		t.Errorf("%d bytes arrived after the end", n)
	}
}

func TestGoodbyeIsForClientsOnly(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.connect("tcp4")
	r.open(1, time.Hour)
	r.proxy.refused(unix.EINVAL, order{Do: "goodbye", Conn: p.conn}) // not tagged
	r.proxy.do(order{Do: "tag", Conn: p.conn, Number: 1, Leg: session.UpstreamLeg})
	r.proxy.do(order{Do: "end", Number: 1})
	r.proxy.refused(unix.EINVAL, order{Do: "goodbye", Conn: p.conn})
	r.proxy.do(order{Do: "write", Conn: p.conn, Bytes: 1})
	if n := received(t, p); n != 0 {
		t.Errorf("%d bytes arrived at the upstream", n)
	}
}

// A proxy process that was taken over can tag the socket of an upstream as that of a client.
func TestGoodbyeIsForAcceptedConnections(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	p := pair{conn: r.proxy.do(order{Do: "dial", Network: "tcp4", Addr: l.Addr().String()}).Conn}
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	p.far = c.(*net.TCPConn)
	r.open(1, time.Hour)
	r.tag(&p, 1, 0)
	if !r.passes(p) {
		t.Fatal("nothing passes before the end")
	}
	r.proxy.do(order{Do: "end", Number: 1})
	r.proxy.refused(unix.EINVAL, order{Do: "goodbye", Conn: p.conn})
	if r.passes(p) {
		t.Error("payload passes after the end")
	}
}

func TestSweepWaitsForGoodbye(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p, other := r.connect("tcp4"), r.connect("tcp4")
	r.open(1, time.Hour)
	r.tag(&p, 1, 0)
	r.tag(&other, 1, 0)
	r.proxy.do(order{Do: "end", Number: 1})
	r.proxy.do(order{Do: "goodbye", Conn: p.conn})
	swept := func() (cookies []uint64) {
		done, err := r.objects.Sweep()
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range done {
			cookies = append(cookies, d.Socket.Cookie)
		}
		return cookies
	}
	if got := swept(); len(got) != 1 || got[0] != other.sock.Cookie {
		t.Errorf("swept %v during the goodbye: want only %d", got, other.sock.Cookie)
	}
	kit.Eventually(t, "the socket is swept after the goodbye", func() bool {
		got := swept()
		return len(got) == 1 && got[0] == p.sock.Cookie
	})
}
