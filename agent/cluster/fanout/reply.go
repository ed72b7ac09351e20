// SPDX-License-Identifier: Apache-2.0

package fanout

import (
	"context"
	"errors"
	"iter"
	"sync"

	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

// Errors of members that were not asked.
var (
	ErrStopped = errors.New("the node is stopped")
	ErrDown    = errors.New("the node is down")
)

// Reply has the answer of one member, or in Err the reason why there is none. If Err is set, either Stopped or
// Silent is true.
type Reply[A any] struct {
	roster.Member
	Answer A
	Err    error
}

// Stopped reports whether the member was stopped in order.
func (r Reply[A]) Stopped() bool { return errors.Is(r.Err, ErrStopped) }

// TooOld reports whether the member runs a release that does not know the question.
func (r Reply[A]) TooOld() bool { return IsTooOld(r.Err) }

// Silent reports whether the member may be running, and has given no usable answer. That includes TooOld.
func (r Reply[A]) Silent() bool { return r.Err != nil && !r.Stopped() }

// Ask asks some members at the same time, and yields one reply for each as they arrive. The members can include this
// node. It does not wait for those that are stopped or known to be down. Nothing is sent before the loop begins.
func (q Question[Q, A]) Ask(ctx context.Context, f *Fanout, members []roster.Member, request Q) iter.Seq[Reply[A]] {
	ask := q.prepare(f, request)

	return Each(ctx, members, func(ctx context.Context, m roster.Member) (none A, _ error) {
		switch {
		case m.MayAnswer(), m.ID == f.Members.Self().ID: // this node also answers while it stops
			return ask(ctx, m.ID)
		case m.State == roster.Stopped:
			return none, ErrStopped
		}
		return none, ErrDown
	})
}

// Tell is Ask for a caller that needs no replies. It returns when all have come.
func (q Question[Q, A]) Tell(ctx context.Context, f *Fanout, members []roster.Member, request Q) {
	for range q.Ask(ctx, f, members, request) {
	}
}

// Each is Ask for a caller that has its own way to ask one member, such as a repeated Question.AskOne. Leaving the loop
// cancels the other calls, and waits for them.
func Each[A any](ctx context.Context, members []roster.Member,
	ask func(context.Context, roster.Member) (A, error)) iter.Seq[Reply[A]] {
	return func(yield func(Reply[A]) bool) {
		var asking sync.WaitGroup
		defer asking.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		replies := make(chan Reply[A], len(members))
		for _, m := range members {
			asking.Go(func() {
				answer, err := ask(ctx, m)
				replies <- Reply[A]{Member: m, Answer: answer, Err: err}
			})
		}

		for range members {
			reply := <-replies
			if !yield(reply) {
				return
			}
		}
	}
}
