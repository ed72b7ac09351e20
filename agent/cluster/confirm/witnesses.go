// SPDX-License-Identifier: Apache-2.0

package confirm

import (
	"context"
	"slices"

	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

// hearWitnesses asks about the members that are missing from an order, and marks those that it passes over. All other
// nodes have stored the order.
func (c *Confirmer) hearWitnesses(ctx context.Context, nodes []replication.Node, missing []missingNode) {
	ctx, cancel := withTimeToAsk(ctx)
	defer cancel()

	var facts []quorum.Member
	var ids []string
	for _, p := range missing {
		facts = append(facts, c.standing.FactsOf(p.ID))
		ids = append(ids, string(p.ID))
	}

	known := []string{string(c.members.Self().ID)}
	var others []roster.Member
	for _, x := range nodes {
		known = append(known, x.Name)
		if !slices.Contains(ids, x.Name) {
			others = append(others, c.memberOf(x))
		}
	}
	replies := c.standing.Testimonies(ctx, others, ids)

	view := c.standing.View()
	view.Known = known
	for i, m := range facts {
		m.Lapsed = c.standing.FactsOf(missing[i].ID).Lapsed // it may have renewed its lease meanwhile
		for _, id := range slices.Concat(m.Promise, m.Lapsed.Members) {
			if c.members.IsRemoved(roster.ID(id)) {
				view.Known = append(view.Known, id)
			}
		}

		missing[i].Stopped = missing[i].Stopped || m.Passable
		missing[i].lapsed = !m.Passable
		missing[i].passed = view.Passes(m, replies)
	}
}

// PassesOver reports whether the witnesses agree that a node, which can be a removed one, serves nobody.
func (c *Confirmer) PassesOver(ctx context.Context, id roster.ID) bool {
	nodes := c.cfg.Engine.Nodes()
	missing := []missingNode{c.missing(string(id), false)}
	for _, x := range nodes {
		if !mayAnswer(x.State) {
			missing = append(missing, c.missing(x.Name, false))
		}
	}

	c.hearWitnesses(ctx, nodes, missing)
	return missing[0].passed
}
