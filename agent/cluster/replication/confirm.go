// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// confirmEvery is how often Confirm looks at the outboxes.
const confirmEvery = time.Millisecond

// Confirm waits until all other nodes have stored the ends and cutoffs that this node has made between two instants, or
// ctx is done. It returns the nodes for which that is not certain, by name. Call it after Kill, which delivers the ends
// that do not fit into an outbox.
//
// It does not wait for later changes, which can keep the outbox of a healthy node busy for any time. Nor does it wait for
// nodes that were dead or stopped in between: they learn of the ends by a comparison, which nobody acknowledges.
func (e *Engine) Confirm(ctx context.Context, since, until session.Instant) (unconfirmed []string) {
	waiting := e.allPeers()
	for {
		waiting = slices.DeleteFunc(waiting, func(p *peer) bool {
			announcing := p.isAnnouncing(until)          // before the outbox, into which a failed announcement goes
			busy, dropped := p.outbox.urgentState(until) // first, because an outbox that is closed is empty, too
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
