// SPDX-License-Identifier: Apache-2.0

// Package replication is the protocol by which nodes share sessions: which were created and ended, which were active,
// which connections were destroyed, and how the clocks of nodes compare.
//
// It owns the messages (package wire), their delivery to every live node, the comparison that finds what delivery
// missed, and the conversion of times between nodes. The network, the session table and the agent are reached through
// Config.
package replication
