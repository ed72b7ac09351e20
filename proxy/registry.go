// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"maps"
	"slices"
	"sync"
)

// registry has all connections of the proxy.
type registry struct {
	mu    sync.Mutex
	conns map[*conn]struct{}
	empty chan struct{} // closed when the last connection is removed; nil if no goroutine waits
}

func (r *registry) add(c *conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conns == nil {
		r.conns = make(map[*conn]struct{})
	}
	r.conns[c] = struct{}{}
}

func (r *registry) remove(c *conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.conns, c)
	if len(r.conns) == 0 && r.empty != nil {
		close(r.empty)
		r.empty = nil
	}
}

func (r *registry) len() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.conns)
}

// snapshot returns the present connections.
func (r *registry) snapshot() []*conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.conns))
}

// closeAll closes all connections because the proxy is stopping, including those that aren't relayed yet. It doesn't
// block.
func (r *registry) closeAll() {
	conns := r.snapshot()
	keepLocksAtStop(conns)
	for _, c := range conns {
		c.closeAtStop()
	}
}

// waitEmpty returns nil once no connection is left, or ctx's error.
func (r *registry) waitEmpty(ctx context.Context) error {
	r.mu.Lock()
	if len(r.conns) == 0 {
		r.mu.Unlock()
		return nil
	}
	if r.empty == nil {
		r.empty = make(chan struct{})
	}
	empty := r.empty
	r.mu.Unlock()
	select {
	case <-empty:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
