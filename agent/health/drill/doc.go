// SPDX-License-Identifier: Apache-2.0

// Package drill proves that kills and deadlines close connections on every node, without affecting any user or server.
//
// The node that leads a drill creates a session with no key and asks each node to open a stream for that session
// through its own proxy. It then kills the session the way an administrator would and collects what the streams
// observed. Finally, it does the same with a session that reaches its deadline.
//
//	leader.go       the steps of a drill
//	last.go         the latest result, stored on disk
//	participant.go  a node's streams and the questions about them
//	stream.go       both ends of a stream
//	observer.go     keeps these sessions and streams out of the audit log and metrics
//
// An upgrade, a restart, or a kill of all sessions can interrupt the streams. If nothing else failed, the leader
// retries the drill once, unless 20 seconds have passed since the request. It finishes a drill even if the caller
// disconnects, and if the leader crashes, the sessions expire on their own. Each node also tests its gate in isolation,
// because a relay that stops immediately would hide a broken gate.
package drill
