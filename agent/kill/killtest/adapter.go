// SPDX-License-Identifier: Apache-2.0

// Package killtest stands in for package kill in the tests of those who give orders.
package killtest

import (
	"context"
	"errors"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Adapter is an kill.Doer that knows no locks, sockets or statements.
type Adapter struct {
	EndMatching func(context.Context, session.Match, session.End) (int, error)
	EndSession  func(context.Context, session.ID, session.End) error
	// Confirming is called before the end. Its result waits until all nodes have stored the end. It may be nil.
	Confirming func() (wait func(context.Context) error)
	// EndExtensions is called for Request.Session if a node has not confirmed the end. It may be nil.
	EndExtensions func(session.ID)
}

// Do implements kill.Doer.
func (a Adapter) Do(ctx context.Context, o kill.Request) kill.Result {
	confirmed := func(context.Context) error { return nil }
	if a.Confirming != nil {
		confirmed = a.Confirming()
	}

	var res kill.Result
	if !o.Session.IsZero() {
		res.Err = a.EndSession(ctx, o.Session, o.End)
	}
	for _, who := range o.Who {
		ended, err := a.EndMatching(ctx, who, o.End)
		res.EndedHere += ended
		res.Err = errors.Join(res.Err, err)
	}
	if res.Err != nil || o.Proof != kill.Await {
		return res
	}

	res.Verified = true
	if confirmed(ctx) != nil {
		res.Nodes = []api.KilledNode{{Name: "another node", State: api.KillSilent}}
		if !o.Session.IsZero() && a.EndExtensions != nil {
			a.EndExtensions(o.Session)
		}
	}
	res.Verdict = new(api.Judge(o.Params, res.KillResult))
	return res
}
