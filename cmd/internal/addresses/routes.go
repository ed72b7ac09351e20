// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// The kernel chooses the source address of a connection before nftables redirects it. For a server's IP address, that
// would be the address of the Wi-Fi. In the next network, the program could no longer hear from `curfew up`, not even of
// the connection's end. So a routing rule gives each such connection the source 127.0.0.1.

const (
	routeTable    = 12764 // after ownRange
	routePriority = 4096  // before the main table, and the rules of most VPNs
)

// routedSource is the source address of connections that match a routing rule.
var routedSource = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// routingRules returns the commands of `ip -batch` that add the routing rules. Names on loopback need none.
func (s State) routingRules() (commands []string) {
	for _, in := range s.Installations {
		for _, r := range in.Redirects {
			for _, ip := range r.Real {
				match := fmt.Sprintf("iif lo to %s ipproto tcp dport %d uidrange %d-%[3]d", ip, r.address().Port, in.UID)

				// systemd-networkd deletes other programs' rules, unless they have the protocol "kernel".
				commands = append(commands,
					fmt.Sprintf("rule add priority %d %s table %d protocol kernel\n", routePriority, match, routeTable))
			}
		}
	}

	slices.Sort(commands)
	return slices.Compact(commands) // two names of a service can have one IP address
}

// routes returns the script of `ip -batch` for a computer without any of the routing rules.
func (s State) routes() string {
	rules := s.routingRules()
	if len(rules) == 0 {
		return ""
	}
	return strings.Join(rules, "") + routeCommand("replace")
}

// dropRoutes returns a script that deletes this many routing rules, and their route. Old versions of `ip rule flush`
// would delete those of the system, too.
func dropRoutes(rules int) string {
	if rules == 0 {
		return ""
	}

	dropOne := fmt.Sprintf("rule delete priority %d table %d\n", routePriority, routeTable)
	return routeCommand("replace") + routeCommand("delete") + strings.Repeat(dropOne, rules)
}

func routeCommand(verb string) string {
	return fmt.Sprintf("route %s default dev lo src %s table %d protocol kernel\n", verb, routedSource, routeTable)
}
