// SPDX-License-Identifier: Apache-2.0

package bpf

import "fmt"

// GateStats counts packets at the gate, except those that belong to a live session.
type GateStats struct {
	NoSocket       uint64 // passed: without a full socket (SYN cookies, TIME_WAIT)
	Untagged       uint64 // passed: not a relayed connection
	Resets         uint64 // passed: a RST without payload after the end of the session; behind IPsec, also a bare ACK
	Goodbyes       uint64 // passed: the last message to a client, and segments without payload around it
	NoSession      uint64 // dropped: the session was ended
	SessionOver    uint64 // dropped: the session's deadline has passed
	ConnectionOver uint64 // dropped: the connection's own deadline has passed
	Unparsed       uint64 // dropped after the end of the session: an IPsec packet, or not a valid TCP segment
}

// GateStats returns the counters of the gate since the instance was loaded.
func (o *Objects) GateStats() (GateStats, error) { return o.maps.gateStats() }

// GateStats is like Objects.GateStats.
func (p *Pinned) GateStats() (GateStats, error) { return p.maps.gateStats() }

func (m *curfewMaps) gateStats() (GateStats, error) {
	var sums [curfewGateStatGATE_STATS]uint64
	for i := range sums {
		var perCPU []uint64
		key := uint32(i)
		if err := m.GateStats.Lookup(&key, &perCPU); err != nil {
			return GateStats{}, fmt.Errorf("gate counters: %w", err)
		}
		for _, n := range perCPU {
			sums[i] += n
		}
	}
	return GateStats{
		NoSocket:       sums[curfewGateStatGATE_NO_SOCKET],
		Untagged:       sums[curfewGateStatGATE_UNTAGGED],
		Resets:         sums[curfewGateStatGATE_RESET],
		Goodbyes:       sums[curfewGateStatGATE_GOODBYE],
		NoSession:      sums[curfewGateStatGATE_NO_SESSION],
		SessionOver:    sums[curfewGateStatGATE_SESSION_OVER],
		ConnectionOver: sums[curfewGateStatGATE_CONNECTION_OVER],
		Unparsed:       sums[curfewGateStatGATE_UNPARSED],
	}, nil
}
