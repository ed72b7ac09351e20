// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"strings"
	"testing"
	"time"
)

func TestLargestDatagramFits(t *testing.T) {
	ca := newAuthority(t)
	a := start(t, ca.member(t, "a", time.Hour))
	b := start(t, ca.member(t, "b", time.Hour))
	connect(t, a, b)

	// quic-go drops a datagram in silence if it has accepted one that fits into no packet.
	for size := MaxDatagram - 10; size <= udpPayload; size++ {
		exchange(t, a, b, strings.Repeat("x", size))
	}

	conn := a.liveLinks()[0].conn
	if err := conn.SendDatagram(make([]byte, 1+MaxDatagram)); err != nil {
		t.Errorf("the largest datagram: %v", err)
	}
	if conn.SendDatagram(make([]byte, udpPayload)) == nil {
		t.Error("the packets of the link have grown")
	}
}
