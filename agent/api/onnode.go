// SPDX-License-Identifier: Apache-2.0

package api

import (
	"slices"
	"strings"
)

// isNode reports whether a name is that of the wanted node. An empty wanted name stands for all.
func isNode(name, wanted string) bool { return wanted == "" || strings.EqualFold(name, wanted) }

func keepNode(names []string, node string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return !isNode(name, node) })
}

// MatchesServiceNode is the part of Matches that leaves out the records about a service of the same name at another
// node.
func (q *AuditQuery) MatchesServiceNode(r *AuditRecord) bool {
	node := q.ServiceNode
	isThere := func(name string) bool { return strings.EqualFold(name, q.Service+"."+node) }
	hasCut := func(n KilledNode) bool { return isNode(n.Name, node) && n.Destroyed+n.Gone+n.Left > 0 }

	switch {
	case node == "", r.Action == AuditGrant, r.Action == AuditRevoke: // a grant holds at all nodes
		return true
	case r.Kill == nil && r.Lock == nil:
		return isNode(r.Node, node)
	case r.Kill != nil && isThere(r.Kill.Selected.Service+"."+r.Kill.Selected.Node):
		return true
	case r.ServicesAt != nil:
		return slices.ContainsFunc(*r.ServicesAt, isThere)
	case r.Kill != nil && len(r.Kill.Nodes) > 0:
		return slices.ContainsFunc(r.Kill.Nodes, hasCut)
	}
	return r.Services != nil || isNode(r.Node, node) // in doubt, an order that has ended connections is listed
}

// KeepNode deletes all that is about other nodes. It does nothing for an empty name.
func (c *ClusterConnections) KeepNode(node string) {
	all := len(c.Connections)
	c.Connections = slices.DeleteFunc(c.Connections, func(x NodeConnection) bool { return !isNode(x.Node, node) })
	c.Total -= all - len(c.Connections)
	c.Silent, c.Outdated = keepNode(c.Silent, node), keepNode(c.Outdated, node)
}
