// SPDX-License-Identifier: Apache-2.0

// Package proxy accepts connections, finds their sessions, checks policy, and relays them to upstreams.
//
// It parses untrusted data and runs without privileges. It must not import BPF, gossip, or OpenID libraries. It
// accesses the kernel, the session table, and policy through the interfaces in proxy.go. Linux only.
//
// Start with conn.go and startup.go, which contain the steps of a connection. The other files are:
//
//	listener.go, limits.go, registry.go   listeners and connection limits
//	balancer.go, healthcheck.go           PROXY headers and health checks from load balancers
//	drill.go                              the connections of "curfew drill"
//	winddown.go                           serving until the last connection closes
//	handover.go                           sharing the services with another process after an upgrade
//	handshake.go, keys.go                 TLS with any client key
//	protocol.go, postgres.go, mysql.go    connect the packages in protocol/, which speak the protocols
//	link.go                               a leg as a stream, for their startup
//	account.go, accounttrial.go           the accounts that the proxy logs users in to
//	conversation.go                       passes the payload to the protocols and reports activity
//	meter.go                              reports the activity of payload that it cannot read
//	cancel.go                             stops running statements when a connection closes
//	keptlocks.go                          holds idle connections' locks in the meantime
//	browser.go, browserhello.go           hand browsers and HTTP programs to package web
//	browserdial.go, browserupstream.go    their upstream connections
//	delivery.go                           keeps a connection until the rest of its upload has arrived
//	redirect.go                           responds to HTTP without TLS
//	goodbye.go, refuse.go, explain.go     tell clients why their connection was closed or refused
//	upstream.go, dial.go, proxyproto.go   connections to upstreams
//	alpn.go                               the protocol to negotiate with them
//	connector.go, connectorroutes.go      upstreams that connectors reach, and their services
//	outcome.go, heldupstream.go           wait for a statement to finish if the cancel didn't confirm it
//	evidence.go, statements.go            finished statements, and those that outlive their connections
//	relay.go                              starts one of three relays:
//	  flow.go, loop.go                    an event loop, for legs that have TLS 1.3 or are plain
//	  poller.go, rawio.go                 how that loop waits, reads and writes
//	  splice.go                           in the kernel, if both legs are plain and the protocol is not followed
//	  leg.go, pumps.go, socket.go         two goroutines, for all other legs
//	reset.go, tcpinfo.go                  peers that reset their connections, or are unreachable
//	bareend.go                            lets a database see that its client is gone
//	fillers.go, keptlegs.go               keep quiet legs open at load balancers and proxies
//	crash.go                              resets the sockets if this process dies
//	lostreset.go                          resends a reset that the gate dropped
//	tls13.go, stdtls.go, nestedtls.go     legs with TLS: our own record layer, or crypto/tls
//	chunk.go                              buffers
//
// # Design decisions
//
//   - Deadlines aren't enforced with TCP timers, because a short user timeout would close healthy connections whose
//     peer isn't reading, such as "psql | less". For the same reason, the proxy enforces pause_timeout itself.
//   - The proxy process opens its own listeners, because the BPF program that ties sockets to sessions only runs for
//     sockets created in the proxy's cgroup.
//   - Fast streams are read in 512 KiB chunks to reduce wakeups. A stalled peer holds on to its chunk, so at most 32
//     are in use, and other streams get 128 KiB.
//   - After crypto/tls performs the handshake, tls13.go encrypts TLS 1.3 records itself, so an idle connection needs
//     neither a buffer nor a goroutine.
//   - Keep-alives aren't real TLS records, because crypto/tls rejects more than 16 consecutive records without payload,
//     including key updates. Instead, the proxy inserts a filler between two records, and clients and connectors that
//     requested fillers through ALPN strip it below TLS without replying. The peer must first respond to a TCP probe,
//     because a filler lost during a network outage would delay payload for up to two minutes afterward (fillers.go).
//   - A busy relay loop bypasses Go's scheduler so that each event wakes only one thread (poller.go), which is why
//     GOMAXPROCS is twice the number of CPUs. A fast stream also keeps its loop busy, so the loop yields the CPU every
//     256 KiB to keep kills from waiting behind payload.
//   - A truncated stream must not look complete. In the middle of a message, the client gets a TLS alert or a reset,
//     and if a client disconnects without close_notify, as redis-cli does, the upstream gets a reset.
//   - A busy MariaDB only gets close_notify if the user's application sent one, because it would mistake the unread
//     alert for a live client (bareend.go).
//   - A peer's reset is only forwarded after its last bytes (reset.go), but terminating a session never waits for that.
//   - A panic in protocol code only closes that connection, with the reason internal-error.
package proxy
