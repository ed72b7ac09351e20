// SPDX-License-Identifier: Apache-2.0

// Package addresses lets programs on a user's Linux computer reach services at their usual addresses. Entries in the
// hosts file map names to loopback addresses, and nftables rules redirect address and port pairs to the ports of
// `curfew up`.
//
// Survey compares the services with the computer's state, and doesn't need privileges. Its Report yields a Plan.
// System.Apply runs as root and doesn't trust anything in that plan. The package doesn't talk to an agent or read from
// a user's home directory.
//
// Known limits of the redirects:
//
//   - A program that binds its socket to a source other than the route's is refused, because its user can't be identified.
//   - If a VPN puts its routing rules first, a new connection to an IP address gets the VPN's source, and hangs when
//     that VPN goes down. The firewall rules of wg-quick's full tunnel drop the response, so the connection never opens.
//   - Port 65535 gets no routing rule, so its connections hang after a network change.
//   - Without ss or CONFIG_INET_DIAG_DESTROY, the connections to a removed address stay open.
//   - Installation can reset a direct connection to an IP address, unless the host has a stateful firewall.
//   - The rule check detects a missing or outdated table, but not an individual rule that someone deleted.
package addresses
