// SPDX-License-Identifier: Apache-2.0

// Package replication implements the protocol that nodes use to share sessions: which were created or ended, which were
// active, which connections were destroyed, and how the nodes' clocks compare.
//
// It owns the messages (package wire), their delivery to every live node, the comparison that catches whatever delivery
// missed, and time conversion between nodes. It reaches the network, the session table, and the agent through Config.
package replication
