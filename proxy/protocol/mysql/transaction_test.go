// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"testing"

	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
)

func TestTransactionsAndTheirLastStatement(t *testing.T) {
	const okInTransaction = "\x00\x00\x00\x03\x00\x00\x00"
	const okWithoutAutocommit = "\x00\x00\x00\x00\x00\x00\x00"
	lock := ask("\x03LOCK TABLES orders WRITE")

	for name, c := range map[string]struct {
		turns                    []string
		inTransaction, succeeded bool
	}{
		"committed":                {turns(query, answer(okInTransaction), query, answer(ok)), false, true},
		"open":                     {turns(query, answer(okInTransaction)), true, true},
		"an error in it":           {turns(query, answer(okInTransaction), query, answer(denied)), true, false},
		"an error with autocommit": {turns(query, answer(ok), query, answer(denied)), false, false},
		"an error without it":      {turns(query, answer(okWithoutAutocommit), query, answer(denied)), true, false},
		"locked tables":            {turns(lock, answer(ok), query, answer(ok)), true, true},
		"a backup's lock":          {turns(ask("\x03FLUSH TABLES WITH READ LOCK"), answer(ok)), true, true},
		"a named lock":             {turns(ask("\x03DO GET_LOCK('migration', 10)"), answer(ok), query, answer(ok)), true, true},
		"unlocked tables":          {turns(lock, answer(ok), ask("\x03unlock tables"), answer(ok)), false, true},
		"a late error":             {turns(query, answer(ok), "<"+packets(0, denied)), false, true},
	} {
		tracker := trackerWith(0)
		relay := wiretest.Relay{Tracker: tracker}
		for _, turn := range c.turns {
			relay.Send(turn, len(turn))
		}

		if tracker.InTransaction() != c.inTransaction || tracker.Succeeded() != c.succeeded {
			t.Errorf("%s: in a transaction: %t, succeeded: %t", name, tracker.InTransaction(), tracker.Succeeded())
		}
	}
}
