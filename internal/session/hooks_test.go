// SPDX-License-Identifier: Apache-2.0

package session

// hooks is an Observer and Peers that calls those of its functions that are set.
type hooks struct {
	NoObserver
	OnEnd       func(Ending)
	OnSuspend   func(Suspension)
	OnSupersede func(Takeover)
	OnChange    func(Record)
	OnValidate  func(Record)
	OnIdentity  func(Session)
	OnMove      func()
	OnSeries    func() func()
}

func (h *hooks) Ended(e Ending)            { call(h.OnEnd, e) }
func (h *hooks) Suspended(s Suspension)    { call(h.OnSuspend, s) }
func (h *hooks) TakenOver(o Takeover)      { call(h.OnSupersede, o) }
func (h *hooks) Changed(r Record)          { call(h.OnChange, r) }
func (h *hooks) Validated(r Record)        { call(h.OnValidate, r) }
func (h *hooks) IdentityChanged(s Session) { call(h.OnIdentity, s) }
func (h *hooks) Moved(ID, uint64)          { h.OnMove() }
func (h *hooks) BeginSeries() func()       { return h.OnSeries() }

// on returns the hooks of a harness. Shared also makes them its Peers.
func on(c *TableConfig) *hooks { return c.Observer.(*hooks) }

func shared(c *TableConfig) *hooks {
	c.Peers = on(c)
	return on(c)
}

func call[T any](f func(T), value T) {
	if f != nil {
		f(value)
	}
}
