// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"time"

	"github.com/curfew-proxy/curfew/internal/net/quota"
)

// Limits limits what clients can use before they have proved their key. For clients that evict others, see package quota.
type Limits struct {
	Handshake                time.Duration // from accept to a proved client key
	Unauthenticated          int           // connections without a proved client key
	UnauthenticatedPerSource int           // such connections from one source: see quota.SourceOf
}

// handshakeGrace is quota.Limits.Grace. The proxy completes some hundred handshakes in this time, so that it can serve many clients that
// come at once. To keep others out, strangers at thousands of addresses would need 10,000 connections a second.
const handshakeGrace = 100 * time.Millisecond

func (l *Limits) slots() *quota.Slots[*conn] {
	return quota.NewSlots[*conn](quota.Limits{Total: l.Unauthenticated, PerSource: l.UnauthenticatedPerSource, Grace: handshakeGrace}, nil)
}

// headerSlots returns the slots for connections that wait for a PROXY header. One balancer can use them all.
func (l *Limits) headerSlots() *quota.Slots[*conn] {
	all := l.Unauthenticated
	return quota.NewSlots[*conn](quota.Limits{Total: all, PerSource: all, Grace: handshakeGrace}, nil)
}
