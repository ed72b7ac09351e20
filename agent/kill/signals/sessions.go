// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Sessions ends sessions. It must be safe for concurrent use.
type Sessions interface {
	// End ends all matching sessions on every node, also those that are being created. When it returns without an
	// error, the order is durable. It returns the number of sessions that ended on this node.
	End(ctx context.Context, m session.Match, end session.End) (int, error)
	// EndUntilFresh is End. From then on, a matching user can sign in only if the provider authenticated the user at since
	// or later.
	EndUntilFresh(ctx context.Context, m session.Match, end session.End, since time.Time) (int, error)
	// Reconsider asks the provider and policy again about every matching session, and ends what they no longer allow. It returns
	// the number of matching sessions on this node.
	Reconsider(ctx context.Context, who session.Recheck) (int, error)
}

// action is the effect of a message on sessions. The stronger one is greater.
type action int

const (
	noEffect action = iota
	reconsider
	end
	endUntilFresh
)

// apply carries out the effect of an event, and returns the number of its sessions. Since is the time of the event.
// After an error, it must be repeated.
func (v *effect) apply(ctx context.Context, s Sessions, with session.End, since time.Time) (int, error) {
	// An account or a credential belongs to the user, so every session is affected, whichever one the event names.
	if v.kills {
		return execute(ctx, s, v.order, slices.Concat(v.users, v.targets), with, since)
	}

	n, err := execute(ctx, s, v.order, v.targets, with, since)
	if n > 0 || err != nil {
		return n, err
	}

	// The named session may be one for which the provider's tokens had no sid. A fresh sign-in can only be required
	// of the user as a whole.
	users := slices.Clone(v.users)
	for i := range users {
		users[i].Unnamed = v.order != endUntilFresh
	}
	return execute(ctx, s, v.order, users, with, since)
}

// execute applies an order to the sessions that match any of targets, and returns their number. Since is the time of the event.
// After an error, the order must be repeated.
func execute(ctx context.Context, s Sessions, o action, targets []session.Match, with session.End,
	since time.Time) (total int, all error) {
	for _, m := range targets {
		var n int
		var err error
		switch o {
		case end:
			n, err = s.End(ctx, m, with)
		case endUntilFresh:
			n, err = s.EndUntilFresh(ctx, m, with, since)
		case reconsider:
			n, err = s.Reconsider(ctx, session.Recheck{Match: m})
		}
		total, all = total+n, errors.Join(all, err)
	}
	return total, all
}
