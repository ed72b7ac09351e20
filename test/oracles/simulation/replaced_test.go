// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster"
)

// strictService is strict at all hosts.
const strictService = "vault"

// replaceProxy crashes the proxy process of a host whose agent runs on.
func (f *fleet) replaceProxy(h *host) {
	h.crash()
	h.replaced = true
	f.start(h)
	h.replaced = false
}

func TestSurvivorServesWithAReplacedProxy(t *testing.T) {
	inFleet(t, 2, func(f *fleet) {
		survivor, lost := f.hosts[0], f.hosts[1]
		lost.crash()
		time.Sleep(longSilence)

		for range 2 {
			f.replaceProxy(survivor)
			f.wait("the survivor serves", survivor.serves)
			if survivor.Admit(strictService) == nil {
				f.t.Error("a strict service works without a majority")
			}
		}

		f.start(lost)
		f.wait("the strict service works", func() bool { return survivor.Admit(strictService) == nil })
	})
}

func TestReplacedProxyFirstAsksForMissedKills(t *testing.T) {
	inFleet(t, 2, func(f *fleet) {
		id := f.signIn(f.hosts[0])
		f.hosts[1].crash()
		f.wantKill(f.hosts[0], id, false)

		f.replaceProxy(f.hosts[1])
		f.nobodyAdmits(10*time.Second, id)
	})
}

func TestReplacedProxyGainsNoStanding(t *testing.T) {
	for name, before := range map[string]func(*fleet, *host){
		"promise": func(f *fleet, h *host) { f.stop(h) },
		"lease":   func(f *fleet, h *host) { f.setStrict(true, h) },
		"restore": func(f *fleet, h *host) { f.must(cluster.NoteBehind(h.dir)) },
		"restart of the agent": func(f *fleet, h *host) {
			h.crash()
			f.split(h)
			f.start(h)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, 3, func(f *fleet) {
				h := f.hosts[2]
				id := f.signIn(h)
				before(f, h)
				f.split(h)

				f.replaceProxy(h)
				time.Sleep(longSilence)
				if h.serves() {
					f.t.Errorf("the host serves, although a kill of %s may have passed it over", id.Short())
				}
			})
		})
	}
}
