// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Drain says whether the node is out of service. The zero value is ready. It is safe for concurrent use.
type Drain struct {
	ordered  atomic.Pointer[api.Drain] // by "curfew drain"
	stopping atomic.Pointer[api.Drain] // by a signal; it ends with this process
}

// Ordered returns the order of an administrator, or nil. The caller must not change it.
func (d *Drain) Ordered() *api.Drain { return d.ordered.Load() }

// Set replaces the order; nil lifts it. It keeps an earlier order, and reports whether anything has changed.
func (d *Drain) Set(order *api.Drain) (changed bool) {
	if order == nil {
		return d.ordered.Swap(nil) != nil
	}
	return d.ordered.CompareAndSwap(nil, order)
}

// Stop notes that the process is stopping.
func (d *Drain) Stop() { d.stopping.Store(&api.Drain{Since: time.Now()}) }

// Current returns why the node drains, or nil.
func (d *Drain) Current() *api.Drain {
	if stopping := d.stopping.Load(); stopping != nil {
		return stopping
	}
	return d.Ordered()
}

// IsStopping reports whether Stop was called.
func (d *Drain) IsStopping() bool { return d.stopping.Load() != nil }
