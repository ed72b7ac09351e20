// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"testing"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

func TestNobodyElsesBackendIsEnded(t *testing.T) {
	for name, c := range map[string]struct {
		pooled, sessionOver bool
		process
		own, possible bool
	}{
		"the backend, renamed":         {process: process{earlyEnough: true}, own: true, possible: true},
		"its ID, used again":           {process: process{started: 1, named: true}},
		"its next client":              {possible: true},
		"pooled, of the ended session": {pooled: true, sessionOver: true, process: process{named: true}, own: true},
		"pooled, of the live session":  {pooled: true, process: process{named: true, lateEnough: true}, possible: true},
		"pooled, back in the pool":     {pooled: true, sessionOver: true, process: process{named: true, idle: true}},
		"pooled, older":                {pooled: true, sessionOver: true, process: process{earlyEnough: true}},
		"pooled, perhaps renamed": {pooled: true, sessionOver: true,
			process: process{earlyEnough: true, lateEnough: true}, possible: true},
	} {
		w := witness{backend: wire.Backend{Pooled: c.pooled}, sessionOver: c.sessionOver}
		if own, possible := w.judge(c.process); own != c.own || possible != c.possible {
			t.Errorf("%s: own %t, possible %t", name, own, possible)
		}
	}
}

// A statement that the client has sent ahead can begin after the end of its connection.
func TestBackendWithTheCertificateNeedsNoName(t *testing.T) {
	for _, direct := range []bool{false, true} {
		w := &witness{backend: wire.Backend{Direct: direct, LoggedIn: 2}}
		if own, _ := w.judge(process{started: 1, lateEnough: true}); own != direct {
			t.Errorf("direct: %t, but own: %t", direct, own)
		}
		if own, _ := w.judge(process{started: 3, lateEnough: true}); own {
			t.Errorf("direct: %t: a later backend with the same ID would be ended", direct)
		}
	}
}
