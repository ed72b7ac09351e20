// SPDX-License-Identifier: Apache-2.0

package confirm

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
)

// This node may not have heard of a new member yet. So it asks all members which members they know, after they have
// stored the end. A node that joins later learns of the end before it serves.

// maxUnknown limits the members that one node can report, because a compromised node can invent them.
const maxUnknown = 64

// UnknownMembers returns the members that only other nodes know.
func (c *Confirmer) UnknownMembers(ctx context.Context) []roster.Entry {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()

	unknown, _ := c.unknownMembers(ctx, c.cfg.Engine.Nodes())
	return unknown
}

// unknownMembers returns the members that other nodes know and that are not among nodes, and the IDs of the live
// members that did not answer.
func (c *Confirmer) unknownMembers(ctx context.Context,
	nodes []replication.Node) (unknown []roster.Entry, silent []string) {
	ctx, cancel := withTimeToAsk(ctx)
	defer cancel()

	known := map[string]bool{string(c.members.Self().ID): true}
	var live []roster.Member
	for _, x := range nodes {
		known[x.Name] = true
		if mayAnswer(x.State) {
			live = append(live, c.memberOf(x))
		}
	}
	isNoNews := func(p roster.Entry) bool {
		return known[string(p.ID)] || !pki.IsID(string(p.ID)) || c.members.IsRemoved(p.ID)
	}

	found := map[roster.ID]roster.Entry{}
	for r := range c.standing.MembersAt(ctx, live, slices.Sorted(maps.Keys(known))) {
		if r.Err != nil {
			silent = append(silent, string(r.ID))
		}

		theirs := slices.DeleteFunc(r.Answer, isNoNews)
		for _, p := range theirs[:min(len(theirs), maxUnknown)] {
			name := fmt.Sprintf("%.64s", cmp.Or(p.Name, p.ID.Short()))
			found[p.ID] = roster.Entry{ID: p.ID, Name: name, Stopped: p.Stopped}
		}
	}

	for _, id := range slices.Sorted(maps.Keys(found)) {
		unknown = append(unknown, found[id])
	}
	return unknown, silent
}
