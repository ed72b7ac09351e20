// SPDX-License-Identifier: Apache-2.0

package api

import "strings"

// ClusterSessions lists sessions and their connections across all nodes.
type ClusterSessions struct {
	// Sessions include the connections, services, sources, and bytes from all nodes that responded.
	Sessions []ClusterSession `json:"sessions"`
	Total    int              `json:"total"` // the number of matching sessions
	// Silent and Outdated are the same as in ClusterConnections. Partial lists the nodes that omitted some connections
	// because there were too many.
	Silent   []string `json:"silent_nodes,omitempty"`
	Outdated []string `json:"outdated_nodes,omitempty"`
	Partial  []string `json:"partial_nodes,omitempty"`
}

// ClusterSession is a session and the nodes on which it has connections.
type ClusterSession struct {
	SessionInfo
	Nodes []string `json:"nodes,omitempty"`
}

// Missing says at which nodes connections may be missing, and why. It returns "" if the list is complete.
func (c ClusterSessions) Missing() string {
	missing := ClusterConnections{Silent: c.Silent, Outdated: c.Outdated}.Missing()
	if len(c.Partial) == 0 {
		return missing
	}
	return strings.TrimPrefix(missing+"; too many to count on "+strings.Join(c.Partial, ", "), "; ")
}

// Infos returns the sessions without their nodes.
func (c ClusterSessions) Infos() []SessionInfo {
	list := make([]SessionInfo, len(c.Sessions))
	for i, s := range c.Sessions {
		list[i] = s.SessionInfo
	}
	return list
}
