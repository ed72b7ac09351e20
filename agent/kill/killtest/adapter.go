// SPDX-License-Identifier: Apache-2.0

// Package ordertest stands in for package order in the tests of those who give orders.
package ordertest

import (
	"context"
	"errors"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Adapter is an order.Doer that knows no locks, sockets or statements.
type Adapter struct {
	EndMatching func(context.Context, session.Match, session.End) (int, error)
	EndSession  func(context.Context, session.ID, session.End) error
	// Confirming is called before the end. Its result waits until all nodes have stored the end. It may be nil.
	Confirming func() (wait func(context.Context) error)
	// EndExtensions is called for Order.Session if a node has not confirmed the end. It may be nil.
	EndExtensions func(session.ID)
}

// Do implements order.Doer.
func (a Adapter) Do(ctx context.Context, o order.Order) order.Result {
	confirmed := func(context.Context) error { return nil }
	if a.Confirming != nil {
		confirmed = a.Confirming()
	}

	var res order.Result
	if !o.Session.IsZero() {
		res.Err = a.EndSession(ctx, o.Session, o.End)
	}
	for _, who := range o.Who {
		ended, err := a.EndMatching(ctx, who, o.End)
		res.EndedHere += ended
		res.Err = errors.Join(res.Err, err)
	}
	if res.Err != nil || o.Proof != order.Await {
		return res
	}

	res.Verified = true
	if confirmed(ctx) != nil {
		res.Nodes = []api.KilledNode{{Name: "another node", State: api.KillSilent}}
		if !o.Session.IsZero() && a.EndExtensions != nil {
			a.EndExtensions(o.Session)
		}
	}
	res.Verdict = new(api.Judge(o.Request, res.KillResult))
	return res
}
