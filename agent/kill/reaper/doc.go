// SPDX-License-Identifier: Apache-2.0

// Package reaper is the privileged side of ending what SSH logins have started. Package procmark explains logins,
// claims and marks. Package logins, in the proxy process, decides which logins end.
//
//	reaper.go    ends the processes of logins, also for "curfew kill --local"
//	ending.go    the state of one login's end
//	spare.go     lets shared processes outlive that end
//	list.go      what logins have running, and what runs beside them without a mark
//	keeper.go    takes claims, and watches deadlines
//	collect.go   deletes the records that are no longer needed
//	peer.go      finds sshd's end of a connection
//	server.go    serves the socket in the run directory
//	client.go    the proxy process's end of that socket
//	message.go   the format of requests and answers
//	selftest.go  the tests of "curfew doctor"
//
// The proxy process may be hostile. So it never names a process or one of sshd's sockets: it can only hand over a
// connection of its own, and name the logins that came from such connections. The package does not read Login.Owner.
package reaper
