// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
)

// There is one exchange a second. After a stall, lost kills must soon be sent again after the shortest pause.
func TestRoundTripForgetsAStall(t *testing.T) {
	p := newPeer("n1")
	p.noteAnswer(&wire.Clock{}, time.Millisecond, 1)
	p.noteAnswer(&wire.Clock{}, 2*time.Second, 1)
	for range 7 {
		p.noteAnswer(&wire.Clock{}, time.Millisecond, 1)
	}
	if got := resendAfter(0, p.roundTrip()); got != resendFirst {
		t.Errorf("a kill is sent again after %v", got)
	}
}
