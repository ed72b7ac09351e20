// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"encoding/binary"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/bpf"
)

// Stats are counters since the start of the enforcer. The proxy process gets them after each sweep, for its metrics.
type Stats struct {
	Sweeps uint64 // sweeps over all sockets
	Swept  uint64 // sockets that sweeps have destroyed
	Missed uint64 // times that heartbeats of the proxy process were missing
	Gate   bpf.GateStats
}

// statsLen is the size of the body of a Stats message in bytes.
const statsLen = 88

// fields returns the counters in the order of the message.
func (s *Stats) fields() []*uint64 {
	g := &s.Gate
	return []*uint64{&s.Sweeps, &s.Swept, &s.Missed,
		&g.NoSocket, &g.Untagged, &g.Resets, &g.Goodbyes, &g.NoSession, &g.SessionOver, &g.ConnectionOver, &g.Unparsed}
}

func (s *Stats) append(b []byte) []byte {
	for _, n := range s.fields() {
		b = binary.LittleEndian.AppendUint64(b, *n)
	}
	return b
}

func decodeStats(b []byte) (s Stats) {
	for i, n := range s.fields() {
		*n = binary.LittleEndian.Uint64(b[8*i:])
	}
	return s
}

// counters are the counters of the enforcer itself.
type counters struct {
	sweeps, swept, missed atomic.Uint64
	unparsed              atomic.Uint64 // of the gate, at the last report
}

// report sends all counters to the proxy process. If that does not read, they are lost.
func (w *watched) report() {
	stats := Stats{Sweeps: w.counters.sweeps.Load(), Swept: w.counters.swept.Load(), Missed: w.counters.missed.Load()}
	if w.objects != nil {
		var err error
		if stats.Gate, err = w.objects.GateStats(); err != nil {
			w.retryLog.Error(w.log, "read the gate's counters", "error", err)
			return
		}
		w.warnOfLostResets(stats.Gate)
	}
	_ = send(w.child.fd, &message{typ: typeStats, stats: stats})
}

// warnOfLostResets logs if the gate has dropped more packets that it could not read. A reset may be among them.
func (s *Supervisor) warnOfLostResets(gate bpf.GateStats) {
	if before := s.counters.unparsed.Swap(gate.Unparsed); gate.Unparsed > before {
		s.log.Warn("a peer behind IPsec may not have received its reset: see docs/reference/platforms.md#ipsec",
			"dropped_packets", gate.Unparsed-before)
	}
}
