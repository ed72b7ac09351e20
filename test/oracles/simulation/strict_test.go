// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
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

func TestLastRunningNodeOfThreeSuspendsStrictServices(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		first, second, last := f.hosts[0], f.hosts[1], f.hosts[2]
		f.stop(first)
		time.Sleep(longSilence)
		if !second.servesStrict() || !last.servesStrict() {
			f.t.Fatal("two of three nodes don't serve")
		}

		// The others can form a majority without the last node, which can't tell.
		f.stop(second)
		f.split(last)
		f.start(first, second)
		f.wait("the majority serves", func() bool { return first.servesStrict() && second.servesStrict() })
		f.wait("only the strict service refuses", func() bool { return last.serves() && !last.servesStrict() })

		f.stop(last)
		f.start(last)
		if last.servesStrict() {
			f.t.Error("a restart gives the strict service new time")
		}

		f.split()
		f.wait("the strict service works again", last.servesStrict)
	})
}

func TestNodeOfTwoServesAfterTheOtherStopped(t *testing.T) {
	for _, hosts := range []int{2, 3} {
		inFleet(t, hosts, func(f *fleet) {
			h := f.hosts[0]
			f.stop(f.hosts[1:]...)
			if hosts == 3 {
				f.wait("the strict service refuses", func() bool { return !h.servesStrict() })
				gone := f.hosts[2]
				_ = h.Change(f.t.Context(), api.ClusterChange{Remove: gone.identity.ID()}, api.Caller{}) // unconfirmed
			}

			time.Sleep(longSilence)
			if !h.servesStrict() {
				f.t.Errorf("%d hosts at first: the strict service refuses", hosts)
			}

			f.stop(h)
			f.start(h)
			if !h.servesStrict() {
				f.t.Errorf("%d hosts at first: the strict service refuses after a restart", hosts)
			}
		})
	}
}

func TestStopWarning(t *testing.T) {
	for _, tc := range []struct {
		hosts, stopped, draining int // the last hosts are stopped, and those after the first are draining
		text, hint               string
	}{
		{hosts: 2},
		{hosts: 2, draining: 1},
		{hosts: 3},
		{hosts: 3, stopped: 2},
		{hosts: 3, draining: 2},
		{hosts: 5, stopped: 1},
		{hosts: 5, stopped: 3},
		{3, 1, 0, "once this node stops, only 1 of 3 nodes will be running, which isn't a majority, " +
			"so strict services will stop on h2", "first start or remove h3"},
		{3, 1, 1, "once this node stops, only 1 of 3", "first start or remove h3"},
		{4, 1, 0, "only 2 of 4 nodes", "first start or remove h4"},
		{3, 0, 1, "once this node and h2 (draining) stop, only 1 of 3", "first bring h2 back into service"},
	} {
		inFleet(t, tc.hosts, func(f *fleet) {
			f.stop(f.hosts[tc.hosts-tc.stopped:]...)
			isDraining := func(id roster.ID) bool {
				return slices.ContainsFunc(f.hosts[1:1+tc.draining], func(h *host) bool { return h.identity.ID() == string(id) })
			}

			got := f.hosts[0].StopWarning(isDraining)
			if (got == nil) != (tc.text == "") {
				f.t.Errorf("%+v: got %+v", tc, got)
			} else if got != nil && (!strings.Contains(got.Text, tc.text) || !strings.HasSuffix(got.Hint, tc.hint)) {
				f.t.Errorf("%+v: got %+v", tc, got)
			}
		})
	}
}
