// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Any review of policy can be the first to notice a revocation, on any node. So the reviews leave what they end here,
// and the order collects it.

// keepRevokedCut is how long a cut waits for the question of its order.
const keepRevokedCut = 10 * time.Minute

// revokedCut is the end of a connection or a web request.
type revokedCut struct {
	holder person
	// start shuts the gate at its first call. It is nil for a request.
	start func() (wait func(context.Context) (terminator.Outcome, error))
}

// CutRevoked ends a connection that needed a revoked grant. It does not block.
func (x *Executor) CutRevoked(c *session.Connection, why error) {
	if c.Cause() != "" || c.End().Reached(x.Clock.Boot()) {
		return // it is ending already
	}

	owner, _ := x.Table.Latest(c.Session())
	start := sync.OnceValue(func() func(context.Context) (terminator.Outcome, error) {
		return x.Terminator.StartCut(c, why)
	})
	x.keepCut(c, &revokedCut{holder: personOf(&owner.Identity), start: start}).start()
}

// RequestRevoked notes that a review has ended a web request which needed a revoked grant.
func (x *Executor) RequestRevoked(r *authz.OpenRequest, owner *session.Session) {
	x.keepCut(r, &revokedCut{holder: personOf(&owner.Identity)})
}

// keepCut returns the first cut of a connection or a request.
func (x *Executor) keepCut(of any, cut *revokedCut) *revokedCut {
	first, known := x.revokedCuts.LoadOrStore(of, cut)
	if !known {
		time.AfterFunc(keepRevokedCut, func() { x.revokedCuts.Delete(of) })
	}
	return first.(*revokedCut)
}

// proveRevocation waits for the ends that revocations have caused for a person on this node. It reports a proven end
// once, and a failed one again.
func (x *Executor) proveRevocation(ctx context.Context, holder session.Identity) (_ *api.KillResult, requests int) {
	began := x.Clock.Boot()
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	x.Agent.ReviewGrants(holder) // the first review may still be under way

	result := &api.KillResult{Verified: true, StatementsChecked: true}
	for of, value := range x.revokedCuts.Range {
		cut := value.(*revokedCut)
		switch {
		case cut.holder != personOf(&holder):
			continue
		case cut.start == nil:
			requests++
		default:
			out, err := cut.start()(ctx)
			x.addCut(result, &out, err)
			if !out.Verified {
				continue
			}
		}
		x.revokedCuts.Delete(of)
	}

	slices.SortFunc(result.Connections, func(a, b api.KilledConnection) int { return cmp.Compare(a.ID, b.ID) })
	result.Took = api.Seconds(x.Clock.Boot().Sub(began))
	return result, requests
}
