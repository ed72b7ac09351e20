// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/proxy"
)

// farEnd is a connector's end of a spare.
type farEnd struct {
	net.Conn
	requests chan dialout.Request // closed when the spare is
}

// addSpare gives web0 a spare.
func addSpare(t *testing.T, h *Hub) farEnd {
	near, far := net.Pipe()
	t.Cleanup(func() { far.Close() })

	s := &spare{Conn: near, instance: "key", id: "p", probes: newProbes(30 * time.Second)}
	h.cfg.Log = slog.New(slog.DiscardHandler)
	must(0, h.enter(claimsOf(0)))
	h.keep(claimsOf(0), s, netip.AddrPort{})

	end := farEnd{far, make(chan dialout.Request, 100)}
	go func() {
		defer close(end.requests)
		for {
			var r dialout.Request
			if dialout.Receive(far, dialout.MaxFromMember, &r) != nil {
				return
			}
			end.requests <- r
		}
	}()
	return end
}

func (e farEnd) want(t *testing.T, action dialout.Action) dialout.Request {
	t.Helper()
	r := <-e.requests
	if r.Action != action {
		t.Fatalf("the connector gets %q, want %q", r.Action, action)
	}
	return r
}

// dial returns a channel that gets the connection, or nil.
func dial(h *Hub) chan net.Conn {
	result := make(chan net.Conn, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()

		conn, _, _ := h.Dial(ctx, proxy.ConnectorDial{Connector: "web0", Upstream: "db:5432"})
		result <- conn
	}()
	return result
}

const closed = "" // the action of no request

func TestASilentSpareIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestHub(t)
		current := addSpare(t, h)
		newer := addSpare(t, h)
		after := func(d time.Duration) {
			time.Sleep(d + time.Second)
			h.probeDue(time.Now())
			synctest.Wait()
		}

		for range 20 {
			after(30 * time.Second)
			current.want(t, dialout.ActionProbe)
			must(current.Write([]byte{0}))
			newer.want(t, dialout.ActionKeepAlive)
		}

		after(30 * time.Second)
		current.want(t, dialout.ActionProbe)
		after(dialout.ProbePatience)
		current.want(t, closed)
		newer.want(t, dialout.ActionKeepAlive)
		newer.want(t, closed)
	})
}

// New handshakes would make it slower still.
func TestASlowConnectorKeepsItsSpares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestHub(t)
		waiting := addSpare(t, h)
		used := addSpare(t, h)

		if <-dial(h) != nil {
			t.Fatal("a connection without an answer")
		}
		used.want(t, dialout.ActionOpen)
		waiting.want(t, dialout.ActionProbe)

		result := dial(h)
		synctest.Wait()
		if len(waiting.requests) > 0 {
			t.Fatal("a request before the answer to the probe")
		}

		must(waiting.Write([]byte{0}))
		waiting.want(t, dialout.ActionOpen)
		must(0, dialout.Send(waiting, dialout.Answer{}))
		if <-result == nil {
			t.Error("no connection after the answer")
		}
	})
}

func TestTheLastSpareCarriesCallbacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestHub(t)
		last := addSpare(t, h)

		for range dialout.MaxCallbacks + 1 {
			result := dial(h)
			id := last.want(t, dialout.ActionCallBack).ID

			near, far := net.Pipe()
			if h.deliver("web0", id, "another key", near) || h.deliver("web0", "another ID", "key", near) {
				t.Fatal("a foreign connection was accepted")
			}
			h.deliver("web0", id, "key", near)
			must(0, dialout.Send(far, dialout.Answer{}))
			if <-result != near {
				t.Fatal("the dial has not got its connection")
			}
		}

		result := dial(h)
		last.want(t, dialout.ActionCallBack)
		last.Close()
		synctest.Wait()

		next := addSpare(t, h)
		next.want(t, dialout.ActionOpen)
		must(0, dialout.Send(next, dialout.Answer{}))
		if <-result == nil {
			t.Error("the dial has not outlived the loss of the spare")
		}
	})
}
