// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"github.com/curfew-proxy/curfew/internal/session"
)

// Suspend is session.Observer.Suspended. When it returns, the gate lets no payload of the connections pass.
func (t *Terminator) Suspend(s session.Suspension) {
	if err := t.gate.shut(s.Number); err != nil {
		t.Log.Error("gate not shut for a suspended session", "session", s.ID, "error", err)
	}

	for _, c := range s.Conns {
		go t.StartCut(c, s.Err) // the table must not wait
	}
}
