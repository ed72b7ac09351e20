// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// routing returns what the kernel has. It needs no privileges. What cannot be read counts as missing, as on a
// kernel without policy routing.
func (thisComputer) routing() routing {
	source := netlink.NewIPNet(routedSource.AsSlice())
	found := routing{
		rules:     map[routingRule]bool{},
		hasRoute:  hasRoute(&netlink.Route{Table: routeTable}, 0),
		hasSource: hasRoute(&netlink.Route{Table: unix.RT_TABLE_LOCAL, Dst: source}, netlink.RT_FILTER_DST),
	}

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

// hasRoute reports whether a route matches like in its table, and in the fields that a mask of RT_FILTER flags names.
func hasRoute(like *netlink.Route, fields uint64) bool {
	routes, _ := netlink.RouteListFiltered(netlink.FAMILY_V4, like, netlink.RT_FILTER_TABLE|fields)
	return len(routes) > 0
}

func (sys System) setRouting(next routing) error {
	script := sys.routing().changeTo(next)
	if script == "" {
		return nil
	}

	if err := sys.run(script, sys.find("ip"), "-batch", "-"); err != nil {
		return fmt.Errorf("change the routing rules: %w", err)
	}
	return nil
}
