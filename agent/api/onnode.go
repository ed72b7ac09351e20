// SPDX-License-Identifier: Apache-2.0

package api

import (
	"slices"
	"strings"
)

// Agents of earlier releases ignore the node in a query. So the caller also selects from the answer.

// isNode reports whether a name is that of the wanted node. An empty wanted name stands for all.
func isNode(name, wanted string) bool { return wanted == "" || strings.EqualFold(name, wanted) }

func keepNode(names []string, node string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return !isNode(name, node) })
}

// KeepNode deletes all that is about other nodes. It does nothing for an empty name.
func (r *AuditResult) KeepNode(node string) {
	r.Records = slices.DeleteFunc(r.Records, func(x AuditRecord) bool { return !isNode(x.Node, node) })
	r.Silent = keepNode(r.Silent, node)
}

// KeepNode deletes all that is about other nodes. It does nothing for an empty name.
func (c *ClusterConnections) KeepNode(node string) {
	all := len(c.Connections)
	c.Connections = slices.DeleteFunc(c.Connections, func(x NodeConnection) bool { return !isNode(x.Node, node) })
	c.Total -= all - len(c.Connections)
	c.Silent, c.Outdated = keepNode(c.Silent, node), keepNode(c.Outdated, node)
}
