// SPDX-License-Identifier: Apache-2.0

// Package addresses lets programs on a user's Linux computer reach services at their usual addresses. Lines in the
// hosts file give names an address on loopback, and nftables rules redirect pairs of address and port to the ports of
// `curfew up`.
//
// Survey compares the services with the computer, and needs no privileges. Its Report yields a Plan. System.Apply runs
// as root, and trusts nothing in that plan. The package talks to no agent, and reads nothing in a user's home.
//
// Known limits of the redirects:
//
//   - A program that binds its socket to another source than the route's is refused, because its user cannot be found.
//   - If a VPN puts its routing rules first, a new connection to an IP address gets the VPN's source, and hangs when
//     that VPN goes down. The firewall rules of wg-quick's full tunnel drop the answer, so there it never opens.
//   - Port 65535 gets no routing rule, so its connections hang after a change of network.
//   - Without ss or CONFIG_INET_DIAG_DESTROY, the connections to a removed address stay open.
//   - A direct connection to an IP address can be reset by the installation, unless the host has a stateful firewall.
//   - The test of the rules finds a table that is gone or out of date, but not a single rule that somebody has deleted.
package addresses
