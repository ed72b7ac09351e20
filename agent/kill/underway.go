// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"context"
	"sync"
)

// underWay counts the orders that are not yet recorded, and the open questions of other nodes. The zero value is ready.
type underWay struct {
	mu    sync.Mutex
	count int
	none  chan struct{} // closed when count returns to zero
}

func (u *underWay) begin() {
	u.mu.Lock()
	defer u.mu.Unlock()

	if u.count == 0 {
		u.none = make(chan struct{})
	}
	u.count++
}

func (u *underWay) done() {
	u.mu.Lock()
	defer u.mu.Unlock()

	u.count--
	if u.count == 0 {
		close(u.none)
	}
}

// Settle waits until all orders are proven and recorded. It returns an error if ctx is done before that.
func (x *Executor) Settle(ctx context.Context) error {
	x.underWay.mu.Lock()
	count := x.underWay.count
	none := x.underWay.none
	x.underWay.mu.Unlock()
	if count == 0 {
		return nil
	}

	select {
	case <-none:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
