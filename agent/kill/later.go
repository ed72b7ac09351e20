// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"context"
	"sync"
	"time"
)

// A silent node holds up each proof for five seconds. With these limits, all proofs still begin while the terminator
// has their outcomes.
const (
	maxUnproven = 256
	provers     = 64
)

// lastProofsTime is how long proofs may take when the process stops or hands over.
const lastProofsTime = 250 * time.Millisecond

// finishLater leaves the proof to Run. If too many orders wait, it records at once what this node alone can prove.
func (r *run) finishLater(ctx context.Context) {
	r.underWay.begin()

	select {
	case r.unproven <- r:
	default:
		r.Params.NoWait = true
		r.finish(ctx)
		r.underWay.done()
	}
}

// Run proves and records the orders whose callers do not wait, until ctx is done.
func (x *Executor) Run(ctx context.Context) error {
	proving, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	defer giveUp()

	var group sync.WaitGroup
	for range provers {
		group.Go(func() {
			for ctx.Err() == nil || len(x.unproven) > 0 {
				select {
				case r := <-x.unproven:
					r.finish(proving)
					r.underWay.done()
				case <-ctx.Done():
				}
			}
		})
	}

	<-ctx.Done()
	defer time.AfterFunc(lastProofsTime, giveUp).Stop()
	group.Wait()
	return nil
}
