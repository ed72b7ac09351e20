// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

type failedTracker struct {
	wire.Tracker
	wire.Transactional
}

func (failedTracker) Succeeded() bool { return false }

func TestAFailureCountsAsCanceledOnlyAfterTheCancelWasSent(t *testing.T) {
	for wasSent, want := range map[bool]int{true: 1, false: 0} {
		server := &heldUpstream{relay: &relay{talk: &conversation{tracker: failedTracker{}}},
			heard: make(chan struct{}), over: true, turn: new(statements.Turns).Join(statements.NewSlots(1), time.Now())}
		server.AwaitTurn(t.Context()) // a login can still stall after that
		if wasSent {
			server.NoteSending()
		}
		close(server.heard)
		server.NoteSending() // too late to be the cause

		x := cancelWork{server: server, tried: make(chan struct{})}
		if canceled, err := x.outcome(); canceled != want || err != nil {
			t.Errorf("sent: %t; got %d and %v, want %d", wasSent, canceled, err, want)
		}
	}
}
