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

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

func tryCreateMap() error {
	m, err := ebpf.NewMap(&ebpf.MapSpec{Type: ebpf.Hash, KeySize: 4, ValueSize: 4, MaxEntries: 1})
	if err == nil {
		_ = m.Close() // it should not exist
	}
	return err
}

func TestGateShutsAtDeadline(t *testing.T) {
	for _, network := range []string{"tcp4", "tcp6", "tcp"} {
		t.Run(network, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			p, bystander := r.connect(network), r.connect(network)
			r.open(1, time.Hour)
			r.tag(&p, 1, 0)
			if !r.passes(p) {
				t.Fatal("nothing passes before the deadline")
			}
			passed(r.endSoon(1))
			if r.passes(p) {
				t.Error("payload passes after the deadline")
			}
			if !r.passes(bystander) {
				t.Error("an untagged socket is cut")
			}
			kit.Eventually(t, "drops in both directions are counted", func() bool { return r.stats().SessionOver >= 2 })
			if s := r.stats(); s.NoSession != 0 || s.Untagged == 0 {
				t.Errorf("counters: %+v", s)
			}
		})
	}
}

func TestGateShutsWithOwnerStopped(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.connect("tcp4")
	r.open(1, time.Hour)
	r.tag(&p, 1, 0)
	r.proxy.do(order{Do: "pump", Conn: p.conn})
	if _, err := io.ReadFull(p.far, make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
	deadline := r.endSoon(1)
	r.proxy.signal(unix.SIGSTOP)
	passed(deadline)
	// Data from before the deadline can still be read. The rest in the owner's full send buffer must not leave it.
	drain := make([]byte, 1<<20)
	kit.Eventually(t, "nothing arrives any more", func() bool {
		_ = p.far.SetReadDeadline(time.Now().Add(300 * time.Millisecond)) // a live socket
		_, err := p.far.Read(drain)
		return errors.Is(err, os.ErrDeadlineExceeded)
	})
	sent, before := bytesReceived(t, p.sock), r.stats().SessionOver
	if _, err := p.far.Write(make([]byte, 1000)); err != nil {
		t.Fatal(err)
	}
	kit.Eventually(t, "the write and what is sent again are dropped", func() bool { return r.stats().SessionOver >= before+3 })
	if n := bytesReceived(t, p.sock); n != sent {
		t.Errorf("the stopped owner's socket received %d bytes after the deadline", n-sent)
	}
	r.proxy.signal(unix.SIGCONT)
}

func TestGateMissingEntryPassesNothing(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.connect("tcp4")
	r.open(1, time.Hour)
	r.tag(&p, 1, 0)
	if !r.passes(p) {
		t.Fatal("nothing passes before the end")
	}
	r.proxy.do(order{Do: "end", Number: 1})
	if r.passes(p) {
		t.Error("payload passes with the session's entry gone")
	}
	if s := r.stats(); s.NoSession < 2 {
		t.Errorf("counters: %+v", s)
	}
}

func TestGateConnectionDeadlineIsStricter(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p, other := r.connect("tcp4"), r.connect("tcp4")
	r.open(1, time.Hour)
	r.tag(&p, 1, Now().Add(time.Hour))
	r.tag(&other, 1, 0)
	if !r.passes(p) {
		t.Fatal("nothing passes before the connection's deadline")
	}
	own := Now().Add(300 * time.Millisecond)
	r.proxy.do(order{Do: "movesocket", Conn: p.conn, Deadline: own})
	passed(own)
	if r.passes(p) {
		t.Error("payload passes after the connection's own deadline")
	}
	if !r.passes(other) {
		t.Error("the session's other connection is cut")
	}
	if s := r.stats(); s.ConnectionOver < 2 || s.SessionOver != 0 {
		t.Errorf("counters: %+v", s)
	}
}

func TestGateLetsResetPass(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.connect("tcp4")
	r.open(1, time.Hour)
	r.tag(&p, 1, 0)
	r.proxy.do(order{Do: "end", Number: 1})
	// A close with unread bytes sends a RST from the far end.
	if err := p.far.SetLinger(0); err != nil {
		t.Fatal(err)
	}
	p.far.Close()
	kit.Eventually(t, "the proxy sees the reset", func() bool {
		return r.proxy.try(order{Do: "read", Conn: p.conn, Bytes: 1}).Kind == unix.ECONNRESET.Error()
	})
	if s := r.stats(); s.Resets == 0 {
		t.Errorf("counters: %+v", s)
	}
}

func TestMoveKeepsAlive(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.connect("tcp4")
	r.open(1, time.Hour)
	r.tag(&p, 1, 0)
	first := Now().Add(2 * time.Second)
	r.proxy.do(order{Do: "move", Number: 1, Deadline: first})
	r.proxy.do(order{Do: "move", Number: 1, Deadline: first.Add(time.Hour)})
	passed(first)
	if !r.passes(p) {
		t.Error("a renewed lease is cut")
	}
	r.proxy.do(order{Do: "end", Number: 1})
	r.proxy.refused(ErrGone, order{Do: "move", Number: 1, Deadline: Now().Add(time.Hour)})
	if r.passes(p) {
		t.Error("a move brought an ended session back")
	}
}

// A proxy process that was stopped at the deadline of a session cannot extend the session when it continues.
func TestMoveAfterDeadlineIsRefused(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	passed(r.open(1, 50*time.Millisecond))
	r.proxy.refused(ErrGone, order{Do: "move", Number: 1, Deadline: Now().Add(time.Hour)})
}

func TestTagRefuses(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *Config) { c.Sessions = 2 })
	p := r.connect("tcp4")
	r.proxy.refused(ErrGone, order{Do: "tag", Conn: p.conn, Number: 7, Leg: session.ClientLeg})
	r.open(1, time.Hour)
	r.proxy.refused(os.ErrExist, order{Do: "open", Number: 1, Deadline: Now().Add(time.Hour)})
	r.open(2, time.Hour)
	r.proxy.refused(session.ErrTooMany, order{Do: "open", Number: 3, Deadline: Now().Add(time.Hour)})
}

// Go's listeners use MPTCP by default. A real MPTCP connection has several TCP sockets, which requests do not reach. A
// connection that fell back to TCP is gated like any other.
func TestTagRefusesMPTCP(t *testing.T) {
	kit.Need(t, kit.MPTCP)
	t.Parallel()
	r := newRig(t)
	r.open(1, time.Hour)
	at := r.proxy.do(order{Do: "listen", Network: "tcp4", Addr: "127.0.0.1:0", MPTCP: true}).Addr
	d := net.Dialer{}
	d.SetMultipathTCP(true)
	c, err := d.Dial("tcp4", at)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if used, err := c.(*net.TCPConn).MultipathTCP(); err != nil || !used {
		t.Fatalf("the test has no MPTCP connection: %v", err)
	}
	r.proxy.refused(ErrNotGated, order{Do: "tag", Conn: r.proxy.do(order{Do: "accept"}).Conn, Number: 1, Leg: session.ClientLeg})

	fellBack := r.accept(mustAddrPort(at))
	r.tag(&fellBack, 1, 0)
	before := r.passes(fellBack)
	r.proxy.do(order{Do: "end", Number: 1})
	if after := r.passes(fellBack); !before || after {
		t.Errorf("passes before the end: %t, after it: %t", before, after)
	}
}

// The gate does not see a socket that its process created before it joined the cgroup. Such a socket is refused.
func TestTagRefusesSocketFromOutsideCgroup(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	tagger, err := NewTagger()
	if err != nil {
		t.Fatal(err)
	}
	defer tagger.Close()
	r.open(1, time.Hour)
	p := r.connect("tcp4")
	if _, err := tagger.Tag(p.far, 1, session.ClientLeg, 0); !errors.Is(err, ErrNotGated) {
		t.Fatalf("tag of a socket from outside the cgroup: %v", err)
	}
	if err := tagger.End(1); !errors.Is(err, ErrNotGated) || !r.passes(p) {
		t.Fatalf("a process outside the cgroup ends a session: %v", err)
	}
}

// A proxy process that was taken over must not give the socket of an ended session another life.
func TestWhatHasEndedCannotBeBroughtBack(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p, alive := r.connect("tcp4"), r.connect("tcp4")
	r.open(1, time.Hour)
	r.open(2, time.Hour)
	r.tag(&p, 1, 0)
	r.tag(&alive, 2, 0)
	r.proxy.refused(os.ErrExist, order{Do: "tag", Conn: p.conn, Number: 2, Leg: session.UpstreamLeg})
	r.proxy.do(order{Do: "end", Number: 1})
	r.proxy.refused(os.ErrExist, order{Do: "tag", Conn: p.conn, Number: 2, Leg: session.ClientLeg})
	r.open(1, time.Hour)
	if r.passes(p) {
		t.Error("a session that was opened again under an old number revives an old socket")
	}
	if !r.passes(alive) {
		t.Error("the other session is cut")
	}
}

func TestEndAllShutsEveryTaggedSocket(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	before, bystander := r.connect("tcp4"), r.connect("tcp4")
	r.open(1, time.Hour)
	r.tag(&before, 1, 0)
	r.proxy.do(order{Do: "endall"})
	if r.passes(before) {
		t.Error("payload passes after all were ended")
	}
	after := r.connect("tcp4")
	r.tag(&after, 1, 0)
	if !r.passes(after) || !r.passes(bystander) {
		t.Error("a later connection, or one of no session, is cut")
	}
}

func TestProxyHasNoPrivilege(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.proxy.refused(unix.EPERM, order{Do: "newmap"})
}
