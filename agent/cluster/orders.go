// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/gossip"
)

// RaiseKill implements revocation.KillCluster: it also ends the sessions that unreachable nodes may have created. It
// works only for kills of a subject and of all sessions.
func (n *Node) RaiseKill(req api.KillRequest, end session.End) ([]session.Ending, error) {
	if n == nil || req.DryRun || req.Selectors() != (api.KillRequest{All: req.All, Subject: req.Subject}) {
		return nil, nil
	}
	return n.engine.Raise(session.Cutoff{Subject: req.Subject, Origin: n.Origin(),
		Before: session.OriginTime(n.cfg.Clock.Boot()), End: end})
}

// CoverExtensions makes all nodes end the extensions of an ended session, in case a member misses the end itself. Call it
// before the wait of Confirming. It does nothing for a nil Node. The agent's own orders raise the same cutoff.
func (n *Node) CoverExtensions(id session.ID) error {
	if n == nil {
		return nil
	}
	w, ok := n.cfg.Table.ExtensionsCutoff(id)
	if !ok {
		return nil
	}
	_, err := n.Raise(w)
	return err
}

// AllNodes completes the result of KilledNodes: the members that it leaves out have stored the order, and had no
// session to end. It marks the nodes of releases that know neither locks nor the authentication after a kill.
func (n *Node) AllNodes(list []api.KilledNode) []api.KilledNode {
	if n == nil {
		return list
	}
	view := n.view()
	for _, m := range n.members.Members() {
		i := slices.IndexFunc(list, func(k api.KilledNode) bool { return k.ID == m.Name })
		if i < 0 {
			stored := n.storedAt(m.Name)
			if view.WouldPass(n.factsOf(m.Name)) { // Confirming does not name these
				stored = api.KilledNode{ID: m.Name, Name: stored.Name, State: api.KillPassed,
					Stopped: n.records.get(m.Name).Stopped}
			}
			if i = len(list); m.Name == n.self() {
				i = 0
			}
			list = slices.Insert(list, i, stored)
		}
		list[i].Outdated = list[i].Outdated || (m.State == gossip.Alive || m.State == gossip.Suspect) && !metaOf(m).Locks
	}
	return list
}

// storedAt describes a member that has stored an order, and had no session to end.
func (n *Node) storedAt(id string) api.KilledNode {
	return api.KilledNode{ID: id, Name: n.nameOf(id), State: api.KillAcknowledged, Verified: true, StatementsChecked: true}
}
