// SPDX-License-Identifier: Apache-2.0

package api

import "strings"

// MaxClusterConnections is the largest number of connections in a ClusterConnections.
const MaxClusterConnections = 1000

// ClusterConnections has live connections of all nodes.
type ClusterConnections struct {
	Connections []NodeConnection `json:"connections"`
	Total       int              `json:"total"` // of the matching connections on the nodes that have answered
	// Silent names the nodes that have not answered, and Outdated those that are too old for the question. The
	// connections of both are missing.
	Silent   []string `json:"silent_nodes,omitempty"`
	Outdated []string `json:"outdated_nodes,omitempty"`
}

// NodeConnection is a connection with the name of its node.
type NodeConnection struct {
	ConnectionInfo
	Node string `json:"node"`
}

// Missing says which nodes are missing from the list, and why. It returns "" if none is.
func (c ClusterConnections) Missing() string {
	var parts []string
	if len(c.Silent) > 0 {
		parts = append(parts, "no answer from "+strings.Join(c.Silent, ", "))
	}
	if len(c.Outdated) > 0 {
		parts = append(parts, "too old to be asked: "+strings.Join(c.Outdated, ", "))
	}
	return strings.Join(parts, "; ")
}
