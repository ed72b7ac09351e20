// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
)

// kernelRouting returns what the kernel has. It needs no privileges. What cannot be read counts as missing, as on a
// kernel without policy routing.
func kernelRouting() routing {
	routes, _ := netlink.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{Table: routeTable}, netlink.RT_FILTER_TABLE)
	found := routing{rules: map[routingRule]bool{}, hasRoute: len(routes) > 0}

	rules, _ := netlink.RuleListFiltered(netlink.FAMILY_V4, &netlink.Rule{Table: routeTable}, netlink.RT_FILTER_TABLE)
	for _, r := range rules {
		isOurs := r.Priority == routePriority && r.Src != nil && r.Dst != nil && r.Dport != nil && r.UIDRange != nil
		if !isOurs {
			continue
		}

		source, _ := netip.AddrFromSlice(r.Src.IP.To4())
		ip, _ := netip.AddrFromSlice(r.Dst.IP.To4())
		destination := netip.AddrPortFrom(ip, r.Dport.Start)
		found.rules[routingRule{uid: r.UIDRange.Start, source: source, destination: destination}] = true
	}
	return found
}

// setRoutes replaces the routing rules with those of a state.
func (sys System) setRoutes(next State) error {
	script := sys.routing().changeTo(next.routing())
	if script == "" {
		return nil
	}

	if err := sys.run(script, sys.find("ip"), "-batch", "-"); err != nil {
		return fmt.Errorf("change the routing rules: %w", err)
	}
	return nil
}
