// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/filler"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// newFillerRig has the service "db" at its gateway, and sends fillers as fast as the kernel's clock allows.
func newFillerRig(t *testing.T, server func(*net.TCPConn)) *rig {
	return newRig(t, func(r *rig, c *Config) {
		c.Gateway = []string{r.addr("gateway")}
		c.Services = []Service{{Name: "db", Upstream: Upstream{Address: upstream(t, server), Timeout: patience}}}
		r.agent.Silence = 8 * time.Millisecond
	})
}

// dialKept opens a tunnel that takes fillers.
func (r *rig) dialKept() *tls.Conn {
	return r.dialTunnelThrough(filler.Strip, alpnCurfew, filler.ALPN)
}

func (r *rig) dialTunnelThrough(wrap func(net.Conn) net.Conn, alpn ...string) *tls.Conn {
	raw, err := net.Dial("tcp", r.addrs["gateway"])
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { raw.Close() })
	_ = raw.SetDeadline(time.Now().Add(patience))

	config := r.tlsConfig(r.client)
	config.ServerName = "db"
	config.NextProtos = alpn
	return tls.Client(wrap(raw), config)
}

// awaitFillers waits until more fillers are unread than crypto/tls would take of any real record without payload.
func awaitFillers(t *testing.T, conn net.Conn) {
	t.Helper()
	kit.Eventually(t, "many fillers", func() bool { return tcpstate.Of(conn).Unread > 2*maxUseless*len(filler.Record) })
}

// withEachRelay runs a test with a flow, and with the pumps and crypto/tls that serve ChaCha20.
func withEachRelay(t *testing.T, test func(*testing.T)) {
	t.Run("flow", test)
	t.Run("pumps", func(t *testing.T) {
		known := suites
		suites = nil
		t.Cleanup(func() { suites = known })
		test(t)
	})
}

func TestFillersAreNoPayloadAndGoOnlyToPeersThatAsk(t *testing.T) {
	withEachRelay(t, func(t *testing.T) {
		r := newFillerRig(t, echo)
		kept := r.dialKept()
		probe.MustWork(t, kept)
		other := r.dialTunnelThrough(func(raw net.Conn) net.Conn { return raw }, alpnCurfew)
		probe.MustWork(t, other)

		_, relayed, _ := r.events()
		activity := &relayed[0].Connection.Activity
		before := activity.State()
		awaitFillers(t, kept)

		if after := activity.State(); after != before {
			t.Errorf("the activity has changed from %+v to %+v", before, after)
		}
		if n := tcpstate.Of(other).Unread; n > 0 {
			t.Errorf("a client that has not asked got %d bytes", n)
		}
		probe.MustWork(t, kept)
	})
}

func TestFillersGoOnAfterAHalfClose(t *testing.T) {
	withEachRelay(t, func(t *testing.T) {
		answer := make(chan struct{})
		conn := newFillerRig(t, func(c *net.TCPConn) {
			select {
			case <-answer:
				echo(c)
			case <-t.Context().Done():
			}
		}).dialKept()

		_, _ = conn.Write([]byte("request")) // the read fails, too
		_ = conn.CloseWrite()
		awaitFillers(t, conn)
		close(answer)

		if got, err := io.ReadAll(conn); err != nil || string(got) != "request" {
			t.Errorf("got %q and %v", got, err)
		}
	})
}

func TestAGoodbyeFollowsFillers(t *testing.T) {
	r := newFillerRig(t, echo)
	conn := r.dialKept()
	probe.MustWork(t, conn)
	awaitFillers(t, conn)

	_, relayed, _ := r.events()
	var told atomic.Bool
	if !relayed[0].Connection.Relay.Goodbye(session.Refuse(session.ReasonDenied, nil), told.Store) {
		t.Fatal("no goodbye")
	}
	if _, err := conn.Read(make([]byte, 1)); err == nil || err.Error() != "remote error: tls: access denied" {
		t.Errorf("the client has read: %v", err)
	}
	kit.Eventually(t, "the client to be told", told.Load)
}

func TestAPeerThatDoesNotReadGetsNoFillers(t *testing.T) {
	withEachRelay(t, func(t *testing.T) {
		r := newFillerRig(t, echo)
		stalled := r.dialKept()
		probe.MustWork(t, stalled)
		atProxy := r.proxy.live.snapshot()[0]

		sent := make([]byte, 16<<20) // more than the buffers hold
		rand.Read(sent)
		go func() { _, _ = stalled.Write(sent) }() // the read fails, too
		kit.Eventually(t, "a full socket", func() bool { return atProxy.stateOf(clientEnd).PeerFull })

		other := r.dialKept()
		probe.MustWork(t, other)
		awaitFillers(t, other)

		got := make([]byte, len(sent))
		if _, err := io.ReadFull(stalled, got); err != nil || !bytes.Equal(got, sent) {
			t.Errorf("the stream has changed: %v", err)
		}
	})
}

func TestOnlyQuietSocketsNeedFillers(t *testing.T) {
	const long = time.Minute
	for state, want := range map[tcpstate.State]bool{
		{Established: true, SinceData: long, SinceSent: long}:                    true,
		{Established: true, SinceData: long}:                                     false,
		{Established: true, SinceSent: long}:                                     false,
		{Established: true, SinceData: long, SinceSent: long, Unacknowledged: 1}: false,
		{SinceData: long, SinceSent: long}:                                       false,
	} {
		if needsFiller(state, long) != want {
			t.Errorf("%+v: want %v", state, want)
		}
	}
}
