// SPDX-License-Identifier: Apache-2.0

package confirm

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Kill returns the outcome of a kill at each node: see cluster.Node.KilledNodes.
func (c *Confirmer) Kill(ctx context.Context, req api.KillRequest, res api.KillResult, began session.Instant,
	silent []string) []api.KilledNode {
	ordered := c.cfg.Clock.Boot() // the kill has raised its cutoffs by now
	confirm := func(ctx context.Context, since session.Instant) []string {
		return c.cfg.Engine.Confirm(ctx, since, ordered)
	}

	timeout := Timeout(req, len(res.Sessions))
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var list []api.KilledNode
	if len(res.Sessions) > 0 || res.Unstored != "" {
		list = append(list, c.Here(res, began))
	}
	if req.NoWait && !req.DryRun {
		return append(list, c.killSent()...)
	}
	diskErrors := c.watchDisks(ctx, began, timeout/2)
	var outcomes []replication.NodeKill
	if len(res.Sessions) > 0 {
		outcomes = c.cfg.Engine.Kill(ctx, res.Sessions)
	}
	missing := c.silentNodes(silent, outcomes, !req.NoWait)
	if !req.NoWait && !slices.ContainsFunc(outcomes, isUnreported) {
		missing = c.unconfirmed(ctx, began, confirm, missing)
	} else if began != 0 && !req.NoWait { // the kill is incomplete, but the other nodes must not seem to have stored it
		missing = c.withNodes(missing, confirm(ctx, began))
	}
	hasCutoff := req.Plain() || req.Issuer != "" || req.Lock
	for i, p := range missing {
		missing[i].passed = p.passed && quorum.Covers(p.lapsed, hasCutoff)
	}
	return append(list, c.killedElsewhere(outcomes, missing, diskErrors())...)
}

// Timeout returns how long other nodes may take to end sessions. Unless the request sets it, it grows with the
// number of sessions, because a node that gets them one by one verifies about two thousand ends a second.
func Timeout(req api.KillRequest, sessions int) time.Duration {
	return cmp.Or(req.Timeout.Duration(), replication.KillTimeout+time.Duration(sessions)*time.Millisecond)
}

// killedElsewhere describes the outcomes at other nodes, and the nodes that have not stored the kill.
func (c *Confirmer) killedElsewhere(outcomes []replication.NodeKill, missing []missingNode,
	diskErrors map[roster.ID]string) (list []api.KilledNode) {
	describeMissing := func(node *api.KilledNode, p missingNode) {
		node.State, node.Stopped = api.KillSilent, p.Stopped
		if p.passed {
			node.State = api.KillPassed
		} else if text := diskErrors[p.ID]; text != "" && !p.Stopped {
			node.State, node.Error = api.KillUnstored, text
		}
	}
	for _, k := range outcomes {
		node := c.killedAt(k)
		if i := indexOf(missing, k.Node); i >= 0 {
			describeMissing(&node, missing[i])
			missing = slices.Delete(missing, i, i+1)
		}
		list = append(list, node)
	}
	for _, p := range missing {
		node := api.KilledNode{ID: string(p.ID), Name: p.Name}
		describeMissing(&node, p)
		list = append(list, node)
	}
	return list
}

func isUnreported(k replication.NodeKill) bool { return k.Silent && mayAnswer(k.State) }

// killedAt describes the outcome of a kill at a node that has stored it.
func (c *Confirmer) killedAt(k replication.NodeKill) api.KilledNode {
	node := api.KilledNode{Name: c.members.NameOf(roster.ID(k.Node)), State: api.KillAcknowledged,
		Acknowledged: api.Seconds(k.AckedAfter), Destroyed: k.Destroyed, Gone: k.Gone, Left: k.Left,
		Took: api.Seconds(k.Took), Verified: k.Verified, Error: k.Err,
		StatementsCancelled: k.Statements.Cancelled, StatementsMayRun: k.Statements.MayRun,
		StatementsChecked: k.StatementsChecked, ID: k.Node}
	if k.Silent || k.Reported < k.Sessions {
		node.State = api.KillUnconfirmed
	}
	return node
}

// killSent returns the other nodes for a kill that does not wait for them.
func (c *Confirmer) killSent() (list []api.KilledNode) {
	for _, x := range c.cfg.Engine.Nodes() {
		list = append(list, api.KilledNode{ID: x.Name, Name: c.memberOf(x).Name, State: api.KillSent,
			Stopped: x.State == replication.Left})
	}
	return list
}

// silentNodes returns the nodes that have not done their part of a kill, and those in silent. Without outcomes, these are
// the nodes that are not alive. If the kill asks the other nodes, a suspect one is judged by its answer instead.
func (c *Confirmer) silentNodes(silent []string, outcomes []replication.NodeKill, asks bool) (list []missingNode) {
	add := func(id string, state replication.MemberState, missing bool) {
		if missing || slices.Contains(silent, id) {
			list = append(list, c.missing(id, state == replication.Left))
		}
	}
	for _, k := range outcomes {
		add(k.Node, k.State, k.Acked < k.Sessions || k.State != replication.Alive && k.Silent)
	}
	if len(outcomes) == 0 {
		for _, x := range c.cfg.Engine.Nodes() {
			add(x.Name, x.State, x.State != replication.Alive && !(asks && mayAnswer(x.State)))
		}
	}
	return list
}

// Here returns the outcome of a kill at this node.
func (c *Confirmer) Here(res api.KillResult, began session.Instant) api.KilledNode {
	self := c.members.Self()
	node := api.KilledNode{ID: string(self.ID), Name: self.Name, State: api.KillAcknowledged,
		Destroyed: res.Destroyed, Gone: res.Gone, Left: res.Left,
		Took: res.Took, Verified: res.Verified, StatementsChecked: res.StatementsChecked,
		StatementsCancelled: res.StatementsCancelled, StatementsMayRun: res.StatementsMayRun}
	if res.Unstored != "" {
		node.State, node.Error = api.KillUnstored, res.Unstored
	}
	if res.Shut != 0 {
		node.Acknowledged = api.Seconds(max(res.Shut.Sub(began), 0))
	}
	return node
}

// storedAt describes a member that has stored an order, and had no session to end.
func storedAt(m roster.Member) api.KilledNode {
	return api.KilledNode{ID: string(m.ID), Name: m.Name, State: api.KillAcknowledged, Verified: true,
		StatementsChecked: true}
}

// AllNodes completes the result of Kill: see cluster.Node.AllNodes.
func (c *Confirmer) AllNodes(list []api.KilledNode) []api.KilledNode {
	view := c.standing.View()
	for _, m := range c.members.All() {
		i := slices.IndexFunc(list, func(k api.KilledNode) bool { return roster.ID(k.ID) == m.ID })
		if i < 0 {
			stored := storedAt(m)
			if view.WouldPass(c.standing.FactsOf(m.ID)) { // Ends does not name these
				stored = api.KilledNode{ID: stored.ID, Name: stored.Name, State: api.KillPassed,
					Stopped: c.standing.RecordOf(m.ID).Stopped}
			}

			i = len(list)
			if m.ID == c.members.Self().ID {
				i = 0
			}
			list = slices.Insert(list, i, stored)
		}
		list[i].Outdated = list[i].Outdated || (m.MayAnswer() && !m.Meta().Locks)
	}
	return list
}
