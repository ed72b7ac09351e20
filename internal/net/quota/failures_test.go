// SPDX-License-Identifier: Apache-2.0

package quota

import (
	"net/netip"
	"testing"
	"time"
)

func TestFailureLimit(t *testing.T) {
	var l FailureLimit
	now := time.Now()
	bad, good := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	tried := 0
	for ; tried < 10*maxFailures && l.Allow(bad, now); tried++ {
		l.Add(bad, now)
	}
	if tried != maxFailures {
		t.Errorf("%d tries, want %d", tried, maxFailures)
	}
	if !l.Allow(good, now) {
		t.Error("another source is refused, too")
	}
	if now = now.Add(failureInterval); !l.Allow(bad, now) {
		t.Error("the source is never allowed again")
	}
	if l.Add(bad, now); l.Allow(bad, now) {
		t.Error("the source may fail as often as before")
	}
}

// Failures from many addresses must not fill the memory.
func TestFailureLimitIsBounded(t *testing.T) {
	var l FailureLimit
	now := time.Now()
	for i := range 3 * maxFailureSources {
		l.Add(netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}), now)
	}
	if len(l.bySource) > maxFailureSources {
		t.Errorf("%d sources are remembered", len(l.bySource))
	}
}
