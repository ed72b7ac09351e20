// SPDX-License-Identifier: Apache-2.0

package api

import "strings"

// MaxClusterConnections is the maximum number of connections in a ClusterConnections.
const MaxClusterConnections = 1000

// ClusterConnections lists live connections across all nodes.
type ClusterConnections struct {
	Connections []NodeConnection `json:"connections"`
	Total       int              `json:"total"` // the number of matching connections on the nodes that responded
	// Silent lists the nodes that didn't respond, and Outdated lists those that are too old to support this request.
	// Their connections are missing.
	Silent   []string `json:"silent_nodes,omitempty"`
	Outdated []string `json:"outdated_nodes,omitempty"`
}

// NodeConnection is a connection and the name of its node.
type NodeConnection struct {
	ConnectionInfo
	Node string `json:"node"`
}

// Missing says which nodes are missing from the list, and why. It returns "" if none is.
func (c ClusterConnections) Missing() string {
	var parts []string
	if len(c.Silent) > 0 {
		parts = append(parts, "no response from "+strings.Join(c.Silent, ", "))
	}
	if len(c.Outdated) > 0 {
		parts = append(parts, "too old to support this request: "+strings.Join(c.Outdated, ", "))
	}
	return strings.Join(parts, "; ")
}
