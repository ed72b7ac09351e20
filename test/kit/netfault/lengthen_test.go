// SPDX-License-Identifier: Apache-2.0

//go:build linux

package netfault

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

func TestSpreadDelaysBothDirections(t *testing.T) {
	kit.Need(t, kit.TUNDevices)
	const roundTrip = 200 * time.Millisecond
	n := newNetwork(t, 2)
	Distance{Between: func(_, _ netip.AddrPort) Path { return Path{RoundTrip: roundTrip} }}.Spread(t, n)

	began := time.Now()
	if reached := reach(t, n, timeout); !reached || time.Since(began) < roundTrip {
		t.Errorf("connected: %t, after %v", reached, time.Since(began))
	}
}

func TestPathLosesLimitsAndKeepsTheOrder(t *testing.T) {
	for _, tt := range []struct {
		path        Path
		least, most int // of 10,000 packets with 1,000 bytes, in ten seconds
	}{
		{Path{Jitter: time.Second}, 10_000, 10_000},
		{Path{Loss: 0.01}, 9_850, 9_950},
		{Path{BitsPerSecond: 1e6}, 1_250, 1_280},
	} {
		synctest.Test(t, func(t *testing.T) {
			var f flow
			var arrivals []time.Time
			random := rand.New(rand.NewPCG(1, 0))
			for range 10_000 {
				if due, arrives := f.send(tt.path, 1000, random); arrives {
					arrivals = append(arrivals, due)
				}
				time.Sleep(time.Millisecond)
			}

			inOrder := slices.IsSortedFunc(arrivals, time.Time.Compare)
			if n := len(arrivals); n < tt.least || n > tt.most || !inOrder {
				t.Errorf("%+v: %d packets arrive; in order: %t", tt.path, n, inOrder)
			}
		})
	}
}
