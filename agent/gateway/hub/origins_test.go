// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

func TestNewOriginsArePublishedSeldomAndStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestHub(t)
		agent := h.agent.(*fakeAgent)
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
		if len(agent.origins) != 3 || agent.origins[0] != origin(0) || agent.origins[2] != origin(120) {
			t.Fatalf("in two minutes of new addresses: %v", agent.origins)
		}

		for i := range 121 {
			connectFrom(origin(120), origin(i))
		}
		if len(agent.origins) != 3 {
			t.Errorf("a stand-in has replaced an origin that is still connected: %v", agent.origins)
		}

		restarted := New(h.cfg)
		restarted.Connect(agent)
		restarted.Load()
		if got := restarted.hosts[claimsOf(0).Name].Origin; got != origin(120) {
			t.Errorf("after a restart: %v", got)
		}
	})
}
