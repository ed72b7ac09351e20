// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"testing"
	"time"
)

func (h *host) servesStrict() bool { return h.Admit(strictService) == nil }

func TestStrictServiceNeedsAMajorityAfterStartingAlone(t *testing.T) {
	inFleet(t, 2, func(f *fleet) {
		h, lost := f.hosts[0], f.hosts[1]
		lost.crash()
		h.crash()

		h.alone = true
		f.start(h)
		f.wait("only the strict service refuses", func() bool { return h.serves() && !h.servesStrict() })

		for _, replace := range []func(*host){f.upgrade, f.replaceProxy} {
			replace(h)
			if h.servesStrict() {
				f.t.Error("a new process gives the strict service new time")
			}
		}

		f.start(lost)
		f.wait("the strict service works", h.servesStrict)
	})
}

// Four comparisons make a node ready. In a large cluster, that is no majority.
func TestStrictServiceNeedsAMajorityAfterStartingInAMinority(t *testing.T) {
	inFleet(t, 10, func(f *fleet) {
		for _, h := range f.hosts[4:] {
			h.crash()
		}

		h := f.hosts[4]
		f.start(h)
		f.wait("only the strict service refuses", func() bool { return h.serves() && !h.servesStrict() })
	})
}

func TestOrdinaryStartSuspendsNoStrictService(t *testing.T) {
	for _, hosts := range []int{1, 2} {
		inFleet(t, hosts, func(f *fleet) {
			h := f.hosts[0]
			neverSuspended := func(after string) {
				for range 2000 {
					if h.serves() && !h.servesStrict() {
						f.t.Fatalf("%d hosts: suspended after %s", hosts, after)
					}
					time.Sleep(10 * time.Millisecond)
				}
			}

			f.upgrade(h)
			neverSuspended("an upgrade")

			h.crash()
			f.split(h)
			f.start(h)
			time.Sleep(longSilence)
			f.split()
			neverSuspended("a long wait for the others")

			h.crash()
			h.alone = true
			f.start(h)
			neverSuspended("a start with start_alone")
		})
	}
}
