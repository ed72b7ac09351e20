// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
)

func spreadNetwork(t *testing.T, hosts int, d netfault.Distance) *network.Network {
	t.Helper()
	if harness.RoundTrip() > 0 {
		t.Skip("it has its own lines")
	}

	lan := harness.NewNetwork(t, hosts)
	d.Spread(t, lan)
	return lan
}

// At this rate, the digest of the sessions alone takes over ten seconds.
func TestFarNodeCatchesUp(t *testing.T) {
	kit.Long(t)
	t.Parallel()

	const sessions = 600
	slow := netfault.Distance{MTU: 1280, Between: func(_, _ netip.AddrPort) netfault.Path {
		return netfault.Path{RoundTrip: 300 * time.Millisecond, BitsPerSecond: 360_000}
	}}
	r := newRig(t, harness.ClusterConfig{Nodes: 2, Net: spreadNetwork(t, 2, slow)})
	near := r.nodes[0]
	far := r.nodes[1]

	far.Stop(t)
	near.CreateCrowd(t, sessions)
	far.Args = nil
	far.Run(t)
	r.waitSessions(t, sessions)

	t.Log(near.MustCurfew(t, "kill", "--group", "crowd", patiently).Stdout)
	if left := far.liveSessions(t); len(left) > 0 {
		t.Errorf("%d sessions are left at the far node", len(left))
	}
}

// threeRegions has the first two hosts in one region, the next two in another, and the fifth in a third.
func threeRegions(from, to netip.AddrPort) netfault.Path {
	milliseconds := [3][3]time.Duration{{0, 80, 240}, {80, 0, 160}, {240, 160, 0}}
	region := func(host netip.AddrPort) byte { return (host.Addr().As4()[3] - 1) / 2 % 3 }

	roundTrip := milliseconds[region(from)][region(to)] * time.Millisecond
	return netfault.Path{RoundTrip: roundTrip, Jitter: roundTrip / 20}
}

func TestThreeRegions(t *testing.T) {
	kit.Long(t)
	t.Parallel()

	r := newRig(t, harness.ClusterConfig{Nodes: 5, Net: spreadNetwork(t, 5, netfault.Distance{Between: threeRegions})})
	seen := latencies{}
	for round := range *rounds {
		r.timeKill(t, r.nodes[round%5], seen)
	}
	r.timeDeadlines(t, seen)
	seen.log(t, 0)
}

func (r *rig) timeKill(t *testing.T, at *node, seen latencies) {
	_, creds := at.CreateSession(t, "alice", time.Hour)
	streams := r.openAll(t, creds, 0)

	began := hostclock.Clock{}.Boot()
	at.MustCurfew(t, "kill", "--subject", "alice", patiently)
	seen.add("command", hostclock.Clock{}.Boot().Sub(began))
	seen.add("last stream ended", slices.Max(endsOf(t, streams)).Sub(began))
	r.refused(t, creds)
}

func (r *rig) timeDeadlines(t *testing.T, seen latencies) {
	const ttl = 12 * time.Second
	streams := map[session.Instant][]*stream{} // by the earliest time of their deadline
	for round := range *rounds {
		earliest := hostclock.Clock{}.Boot().Add(ttl)
		_, creds := r.nodes[round%5].CreateSession(t, fmt.Sprint("user", round), ttl)
		streams[earliest] = r.openAll(t, creds, 0)
	}

	for earliest, ofSession := range streams {
		ends := endsOf(t, ofSession)
		seen.add("spread of a deadline", slices.Max(ends).Sub(slices.Min(ends)))

		// No node can tell which direction of a line has the delay.
		if early := earliest.Sub(slices.Min(ends)); early > 240*time.Millisecond {
			t.Errorf("a connection ended %v early, which is more than any round trip", early)
		}
	}
}

func endsOf(t *testing.T, streams []*stream) (ends []session.Instant) {
	for _, s := range streams {
		ends = append(ends, s.mustEnd(t))
	}
	return ends
}
