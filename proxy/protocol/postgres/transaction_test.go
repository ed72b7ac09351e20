// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"testing"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
)

func TestTransactionsAndTheirLastStatement(t *testing.T) {
	ready := func(status string) string { return message('Z', status) }
	for name, c := range map[string]struct {
		turns                    []string
		inTransaction, succeeded bool
	}{
		"committed":          {turns(">"+simple, server("C")+ready("I")), false, true},
		"open":               {turns(">"+simple, server("C")+ready("T")), true, true},
		"failed":             {turns(">"+simple, server("E")+ready("E")), true, false},
		"an advisory lock":   {turns(">"+query("select pg_try_advisory_lock(1)"), server("C")+ready("I")), true, true},
		"no Sync yet":        {turns(">"+extended+empty("H"), server("12C")), true, true},
		"cancelled in batch": {turns(">"+extended+extended+syncMessage, server("12C12E")+ready("I")), false, false},
		"terminated late":    {turns(">"+simple, server("C")+ready("I")+empty("E")), false, true},
	} {
		tracker := loggedIn()
		relay := wiretest.Relay{Tracker: tracker}
		for _, turn := range c.turns {
			relay.Send(turn, len(turn))
		}

		got := tracker.(wire.Transactional)
		if got.InTransaction() != c.inTransaction || got.Succeeded() != c.succeeded {
			t.Errorf("%s: in a transaction: %t, succeeded: %t", name, got.InTransaction(), got.Succeeded())
		}
	}
}
