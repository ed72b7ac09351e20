// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/cluster/standing"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Limits of the removed nodes in the list for operators.
const (
	showRemoved = 24 * time.Hour
	maxRemoved  = 20
)

// settled is how long a member must have been in a state before another view of another node counts as a disagreement.
const settled = 5 * time.Second

// status is the answer to askStatus.
type status struct {
	Ready     bool      `json:"ready"`
	Authority bool      `json:"authority"`
	Expires   time.Time `json:"expires"`
	Overdue   bool      `json:"overdue"`
	Alive     []string  `json:"alive"` // short IDs of the live members, in the view of the node
}

func (n *Node) status() status {
	own := n.cfg.Identity.Status()
	s := status{Ready: n.Ready() == nil, Authority: own.Authority, Expires: own.Expires, Overdue: own.Overdue}
	for _, m := range n.members.Select(roster.Member.MayAnswer) {
		s.Alive = append(s.Alive, m.ID.Short())
	}
	return s
}

// statuses returns the status of this node and of all others that answer, by ID.
func (n *Node) statuses() map[roster.ID]status {
	all := map[roster.ID]status{}
	for r := range askStatus.Ask(context.Background(), n.fanout, n.members.All(), fanout.Nothing{}) {
		if r.Err == nil {
			all[r.ID] = r.Answer
		}
	}
	return all
}

// Nodes implements server.Cluster.
func (n *Node) Nodes() api.ClusterInfo {
	m := n.engine.Majority()
	info := api.ClusterInfo{ID: n.cfg.Identity.Cluster(), Node: n.cfg.Name, Ready: n.engine.Ready(), Majority: m.Have,
		Since: n.wall(m.Since), Suspended: n.strict.suspended(), CatchingUp: n.CatchingUp()}
	if err := n.Removal(); err != nil {
		info.Removed = err.Error()
	}
	if err := n.duplicate(); err != nil {
		info.Ready, info.Duplicate = false, err.Error()+"; "+n.duplicateHint()
	}
	statuses, engine := n.statuses(), map[roster.ID]replication.Node{}
	n.members.LearnNames()
	members := n.members.All()
	n.engine.MembersChanged() // reports come with a delay, and the next order must reach each member that is listed
	for _, x := range n.engine.Nodes() {
		engine[roster.ID(x.Name)] = x
	}
	view := n.standing.View()
	for _, x := range members {
		node := n.info(x, engine[x.ID])
		node.Leased = n.standing.IsLeased(x.ID)
		node.Passed = view.WouldPass(n.standing.FactsOf(x.ID))
		if s, ok := statuses[x.ID]; ok {
			node.Ready, node.Expires, node.Overdue = s.Ready, s.Expires, s.Overdue
			node.Role = standing.RoleOf(s.Authority)
			node.Disagrees = disagreement(members, s.Alive)
		} else if x.State == roster.Alive {
			node.State = api.NodeSuspect // it did not answer just now
		}
		info.Nodes = append(info.Nodes, node)
	}
	info.Nodes = append(info.Nodes, n.removedNodes()...)
	if p := n.Expired(); p != nil {
		info.LostHint = p.Text + "; " + p.Hint
	} else if info.Removed == "" {
		if len(statuses) < len(members) {
			info.LostHint = n.LostHint()
		}
		info.Warnings = append(warnings(info, n.removalHint), n.standing.Warnings()...)
		for _, p := range n.SecondClusterProblems() {
			info.Warnings = append(info.Warnings, p.Text+"; "+p.Hint)
		}
		if n.cfg.Table.Suspending() {
			info.Warnings = append(info.Warnings, "this node is in contact with too few other nodes, "+
				"so it refuses sessions that may have timed out and can't terminate them; start the other nodes, "+
				"or remove the ones that are lost")
		}
	}
	return info
}

// lastRole returns the role that a member has last announced, or "" if it is unknown.
func (n *Node) lastRole(m roster.Member) string {
	if !m.HasMeta() { // it has not answered since the start of this node
		return n.standing.RecordOf(m.ID).Role
	}
	return standing.RoleOf(m.Meta().Authority)
}

func (n *Node) info(x roster.Member, known replication.Node) api.NodeInfo {
	meta := x.Meta()
	node := api.NodeInfo{ID: string(x.ID), Name: x.Name, Address: x.Addr, State: string(x.State), Since: x.Since,
		Version: meta.Version, Role: n.lastRole(x)}
	if x.ID == n.self() {
		node.Self = true
		node.Sessions, node.Connections = n.cfg.Table.Count(), n.cfg.Table.Connections()
		return node
	}
	node.Sessions, node.Connections, node.RoundTrip, node.ClockError = known.Sessions, known.Connections, api.Seconds(known.RoundTrip), api.Seconds(known.ClockError)
	node.WallOffset, node.Compared, node.Unacknowledged = api.Seconds(known.WallAhead), n.wall(known.Synced), known.Outbox
	if x.State == roster.Stopped {
		node.Connections = 0 // its last report is from before the stop
	}
	return node
}

// disagreement returns the names of members that are alive in the view of this node or of another node, but not in both. alive has the
// short IDs of the members that are alive for the other node.
func disagreement(members []roster.Member, alive []string) (names []string) {
	for _, m := range members {
		here, there := m.MayAnswer(), slices.Index(alive, m.ID.Short())
		if there >= 0 {
			alive = slices.Delete(alive, there, there+1)
		}
		if time.Since(m.Since) > settled && here != (there >= 0) {
			names = append(names, m.Name)
		}
	}
	return append(names, alive...) // the rest was removed here, or never known
}

// removedNodes lists nodes that were removed lately.
func (n *Node) removedNodes() (list []api.NodeInfo) {
	removed := n.members.RemovedSince(n.cfg.Clock.Wall().Add(-showRemoved))
	for _, r := range removed[:min(len(removed), maxRemoved)] {
		list = append(list, api.NodeInfo{ID: string(r.ID), Name: r.Name, State: api.NodeRemoved, Since: r.At})
	}
	return list
}

// warnings returns warnings about the membership.
func warnings(info api.ClusterInfo, removalHint func(node string) string) (list []string) {
	authorities, byName := 0, map[string][]string{}
	for _, x := range info.Nodes {
		if x.State == api.NodeRemoved {
			continue
		}
		name := strings.ToLower(x.Name)
		byName[name] = append(byName[name], x.ID)
		if x.Role == api.RoleAuthority && x.State == api.NodeAlive {
			authorities++
		}
		if x.State == api.NodeLeft && !x.Passed {
			list = append(list, fmt.Sprintf("%s is stopped, so kills will exit with code 3 until it's running again; %s",
				x.Name, removalHint(roster.ID(x.ID).Short())))
		}
		isSuccessor := func(y api.NodeInfo) bool { return y.State == api.NodeAlive && strings.EqualFold(y.Name, x.Name) }
		if x.Passed && slices.ContainsFunc(info.Nodes, isSuccessor) && !isSuccessor(x) { // no other hint names it
			list = append(list, fmt.Sprintf("%s rejoined, but its old ID is still in the cluster; %s",
				x.Name, removalHint(roster.ID(x.ID).Short())))
		}
		if len(x.Disagrees) > 0 {
			list = append(list, fmt.Sprintf("%s and this node disagree about: %s", x.Name, strings.Join(x.Disagrees, ", ")))
		}
		if x.Overdue {
			list = append(list, fmt.Sprintf("the certificate for %s is over a week overdue for renewal and "+
				"expires on %s", x.Name, x.Expires.Format(time.DateOnly)))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if ids := byName[name]; len(ids) > 1 {
			list = append(list, fmt.Sprintf("%d nodes are named %s: %s", len(ids), name, strings.Join(ids, ", ")))
		}
	}
	switch {
	case authorities == 0:
		list = append(list, "no authority node is reachable, so nodes can't join and certificates aren't being renewed; "+
			noAuthorityHint)
	case authorities == 1 && len(byName) > 1:
		list = append(list, "there is only one authority node, and no nodes can join if it's lost; "+
			"add another with: curfew cluster promote NODE")
	}
	return list
}

// wall converts an instant to wall time. It returns the zero Time for zero.
func (n *Node) wall(at session.Instant) time.Time {
	if at == 0 {
		return time.Time{}
	}
	return n.cfg.Clock.Wall().Add(at.Sub(n.cfg.Clock.Boot()))
}
