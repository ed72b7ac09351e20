// SPDX-License-Identifier: Apache-2.0

// Package reaper is the privileged side of killing the processes that SSH logins started. Package procmark explains
// logins, claims, and process tags, and package logins, which runs in the proxy process, decides which logins to
// terminate.
//
//	reaper.go    kills the processes of logins, including for "curfew kill --local"
//	ending.go    the state of one login's termination
//	spare.go     lets shared processes survive that termination
//	list.go      lists the processes of logins, and the untracked processes alongside them
//	keeper.go    accepts claims and watches deadlines
//	collect.go   deletes records that are no longer needed
//	peer.go      finds sshd's end of a connection
//	server.go    serves the socket in the run directory
//	client.go    the proxy process's end of that socket
//	message.go   the request and response format
//	selftest.go  the tests for "curfew doctor"
//
// Because the proxy process may be hostile, it never gets to name a process or one of sshd's sockets. It can only hand
// over one of its own connections and name the logins that came from those connections. This package doesn't read
// Login.Owner.
package reaper
