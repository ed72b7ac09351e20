// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// confirmEvery is how often Confirm looks at the outboxes.
const confirmEvery = time.Millisecond

// Confirm waits until all other nodes have stored the ends and cutoffs that this node has made since an instant, or ctx
// is done. It returns the nodes for which that is not certain, by name. It does not wait for nodes that were dead or
// stopped at any time since then: they learn of the ends by a comparison, which nobody acknowledges.
func (e *Engine) Confirm(ctx context.Context, since session.Instant) (unconfirmed []string) {
	return e.confirm(ctx, since, math.MaxInt64, true)
}

// ConfirmCutoffs is Confirm after Kill. The ends of a large kill may not fit into an outbox, but Kill has delivered them.
func (e *Engine) ConfirmCutoffs(ctx context.Context, since session.Instant) (unconfirmed []string) {
	return e.ConfirmUntil(ctx, since, math.MaxInt64)
}

// ConfirmUntil is ConfirmCutoffs for the changes up to a second instant. It does not wait for those of later orders,
// which can keep the outbox of a healthy node busy for any time.
func (e *Engine) ConfirmUntil(ctx context.Context, since, until session.Instant) (unconfirmed []string) {
	return e.confirm(ctx, since, until, false)
}

func (e *Engine) confirm(ctx context.Context, since, until session.Instant, ends bool) (unconfirmed []string) {
	waiting := e.allPeers()
	for {
		waiting = slices.DeleteFunc(waiting, func(p *peer) bool {
			announcing := p.isAnnouncing(until)                // before the outbox, into which a failed announcement goes
			busy, dropped := p.outbox.urgentState(until, ends) // first, because an outbox that is closed is empty, too
			if dropped >= since || !p.wasToldSince(since) {
				unconfirmed = append(unconfirmed, p.name)
				return true
			}
			return !busy && !announcing
		})
		if len(waiting) == 0 || !sleepUntil(ctx, e.cfg.Clock, e.cfg.Clock.Boot().Add(confirmEvery), nil) {
			break
		}
	}
	for _, p := range waiting {
		unconfirmed = append(unconfirmed, p.name)
	}
	slices.Sort(unconfirmed)
	return unconfirmed
}

// toldFrom notes that the outbox gets every change from an instant on.
func (p *peer) toldFrom(at session.Instant) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.toldSince = at
}

// wasToldSince reports whether the outbox has got every change since an instant.
func (p *peer) wasToldSince(at session.Instant) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state.reachable() && p.toldSince != 0 && p.toldSince <= at
}
