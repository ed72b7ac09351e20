// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
)

// RaiseKill implements revocation.KillCluster: it also ends the sessions that unreachable nodes may have created. It works only for
// kills of a subject and of all sessions.
func (n *Node) RaiseKill(req api.KillRequest, end session.End) ([]session.Ending, error) {
	if n == nil || req.DryRun || req.Selectors() != (api.KillRequest{All: req.All, Subject: req.Subject}) {
		return nil, nil
	}
	return n.engine.Raise(session.Cutoff{Subject: req.Subject, Origin: n.Origin(), Before: session.OriginTime(n.cfg.Clock.Boot()), End: end})
}
