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
package proxy
