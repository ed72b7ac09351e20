// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

func TestNewOriginsArePublishedSeldomAndStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var published []dialout.Origin
		h := newTestHub(t)
		h.cfg.Publish = func(roster []catalog.Connector, _ bool) { published = append(published, roster[0].Origin) }
		h.cluster = h.cfg.Identity.Cluster()
		must(0, h.enter(claimsOf(0)))

		origin := func(i int) dialout.Origin {
			return dialout.Origin{Version: "v1.2.3", Address: netip.AddrFrom4([4]byte{192, 0, 2, byte(i)})}
		}
		connectFrom := func(origins ...dialout.Origin) {
			host := h.hosts[claimsOf(0).Name]
			host.spares = nil
			for _, o := range origins {
				host.spares = append(host.spares, &spare{origin: o, expires: time.Now().Add(time.Hour)})
			}
			h.sweep()
			time.Sleep(sweepEvery)
		}

		for i := range 121 {
			connectFrom(origin(i))
		}
		if len(published) != 3 || published[0] != origin(0) || published[2] != origin(120) {
			t.Fatalf("in two minutes of new addresses: %v", published)
		}

		for i := range 121 {
			connectFrom(origin(120), origin(i))
		}
		if len(published) != 3 {
			t.Errorf("a stand-in has replaced an origin that is still connected: %v", published)
		}

		restarted := New(h.cfg)
		restarted.Load()
		if got := restarted.hosts[claimsOf(0).Name].Origin; got != origin(120) {
			t.Errorf("after a restart: %v", got)
		}
	})
}
