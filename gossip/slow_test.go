// SPDX-License-Identifier: Apache-2.0

package gossip

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/net/stall"
)

// slowCarrier opens streams that carry 20 kB a second.
type slowCarrier struct{ Carrier }

func (c slowCarrier) Dial(ctx context.Context, to mesh.Peer, kind byte) (net.Conn, error) {
	conn, err := c.Carrier.Dial(ctx, to, kind)
	return slowConn{conn}, err
}

type slowConn struct{ net.Conn }

const timeOfAByte = time.Second / 20_000

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), 1000)])
	time.Sleep(time.Duration(n) * timeOfAByte)
	return n, err
}

func (c slowConn) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * timeOfAByte)
	return c.Conn.Write(p)
}

func TestSlowStreamsGetTheirTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const members = 38 // their list takes over a second
		w := newWorld(t, lan)
		w.slow = true
		defer w.stop()
		for i := range members {
			w.start(i+1, func(c *Config) { c.Meta = func() []byte { return make([]byte, MaxMeta) } })
		}
		w.eventually("all members", time.Minute, w.whole(members))

		far := w.nodes["node2"]
		if !far.join(t.Context(), mesh.Peer{Name: "node1", Addr: addrOf(1).String()}) {
			t.Error("the lists of members were not exchanged")
		}

		ctx, cancel := stall.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := far.Request(ctx, "node1", make([]byte, 700_000)); err != nil { // longer than serveTimeout
			t.Error(err)
		}
	})
}
