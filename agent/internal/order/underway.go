// SPDX-License-Identifier: Apache-2.0

//go:build linux

package order

import "context"

// begin notes that an order is under way, until done is called.
func (x *Executor) begin() (done func()) {
	finished := make(chan struct{})
	x.underWay.Store(finished, nil)

	return func() {
		x.underWay.Delete(finished)
		close(finished)
	}
}

// Settle waits until all orders are proven and recorded, or ctx is done.
func (x *Executor) Settle(ctx context.Context) {
	for waited := true; waited; {
		waited = false

		for finished := range x.underWay.Range {
			select {
			case <-finished.(chan struct{}):
				waited = true
			case <-ctx.Done():
				return
			}
		}
	}
}
