// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"testing"

	"github.com/curfew-proxy/curfew/internal/service/protocols"
)

func TestEachProtocolHasAnEntryThatMatchesItsRow(t *testing.T) {
	for _, name := range protocols.Names() {
		row, entry := protocols.Named(name), protocolsByName[name]
		switch {
		case entry == nil:
			t.Errorf("%s has no entry in protocolsByName", name)
		case row.Database != (entry.handlers != nil), row.Database != (entry.stop != nil):
			t.Errorf("%s must have handlers and stop if and only if it's a database", name)
		case (row.Database && row.Accounts) != (entry.tryAccount != nil):
			t.Errorf("%s must have tryAccount if and only if it's a database with accounts", name)
		}
	}
}
