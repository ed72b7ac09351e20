// SPDX-License-Identifier: Apache-2.0

// Package faketable lets tests observe a session table with functions.
package faketable

import (
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Hooks is a session.Observer and session.Peers that calls those of its functions that are set.
type Hooks struct {
	session.NoObserver
	OnEnd       func(session.Ending)
	OnSuspend   func(session.Suspension)
	OnSupersede func(session.Takeover)
	OnChange    func(session.Record)
	OnValidate  func(session.Record)
	OnGrant     func(session.Identity)
}

func (h *Hooks) Ended(e session.Ending)                { call(h.OnEnd, e) }
func (h *Hooks) Suspended(s session.Suspension)        { call(h.OnSuspend, s) }
func (h *Hooks) TakenOver(o session.Takeover)          { call(h.OnSupersede, o) }
func (h *Hooks) Changed(r session.Record)              { call(h.OnChange, r) }
func (h *Hooks) Validated(r session.Record)            { call(h.OnValidate, r) }
func (h *Hooks) GrantsChanged(holder session.Identity) { call(h.OnGrant, holder) }

func call[T any](f func(T), value T) {
	if f != nil {
		f(value)
	}
}

// Empty returns a table without sessions.
func Empty() *session.Table {
	table, _ := session.NewTable(session.TableConfig{Clock: hostclock.Clock{}}) // it fails only without a clock
	return table
}
