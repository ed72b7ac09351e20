// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// drainState says whether the node is out of service. The zero value is ready. It is safe for concurrent use.
type drainState struct {
	ordered  atomic.Pointer[api.Drain] // by "curfew drain"
	stopping atomic.Pointer[api.Drain] // by a signal; it ends with this process
}

// get returns the order of an administrator, or nil. The caller must not change it.
func (d *drainState) get() *api.Drain { return d.ordered.Load() }

// set replaces the order; nil lifts it. It keeps an earlier order, and reports whether anything has changed.
func (d *drainState) set(order *api.Drain) (changed bool) {
	if order == nil {
		return d.ordered.Swap(nil) != nil
	}
	return d.ordered.CompareAndSwap(nil, order)
}

// stop notes that the process is stopping.
func (d *drainState) stop() { d.stopping.Store(&api.Drain{Since: time.Now()}) }

// current returns why the node drains, or nil.
func (d *drainState) current() *api.Drain {
	if stopping := d.stopping.Load(); stopping != nil {
		return stopping
	}
	return d.get()
}

// orderDrain is control.Config.Drain.
func (p *proxyProcess) orderDrain(req api.DrainRequest, by api.Caller) (api.DrainResult, error) {
	order, change := &api.Drain{Since: time.Now(), By: by.Name}, "drains"
	if req.Undo {
		if p.draining.stopping.Load() != nil {
			return api.DrainResult{}, &api.Error{Code: api.CodeUnavailable, Message: "the agent is stopping",
				Hint: "it is ready again after its next start"}
		}
		order, change = nil, "no longer drains"
	}
	if p.draining.set(order) {
		p.fleet.publish()
		p.log.Info("drain changed", "draining", !req.Undo, "by", by.Name)
		p.audit.ClusterChanged(by, "node "+p.initial.Name+" "+change)
	}
	return api.DrainResult{Node: p.initial.Name, Drain: p.draining.current()}, nil
}
