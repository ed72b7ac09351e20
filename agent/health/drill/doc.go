// SPDX-License-Identifier: Apache-2.0

// Package drill proves that kills and deadlines end connections on every node, without touching a user or a server.
//
// The node that leads a drill creates a session that has no key, and asks each node to open a stream of that session
// through its own proxy. It kills the session as an operator would, and collects what the streams have seen. It then
// does the same with a session that runs into its deadline.
//
//	leader.go       the steps of a drill
//	last.go         the newest result, on the disk
//	participant.go  a node's streams, and the questions about them
//	stream.go       both ends of a stream
//	observer.go     keeps these sessions and streams out of the audit trail and the metrics
//
// An upgrade, a restart or a kill of all sessions can interrupt the streams. If nothing else has failed, the leader
// repeats the drill once, unless 20 seconds have passed since the request. It completes a drill whose caller has left.
// If the leader crashes, the sessions end by themselves. Each node also tests its gate alone, because a relay that stops
// at once would hide a gate that does not work.
package drill
