// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"fmt"

	"github.com/vishvananda/netlink"
)

// countRoutingRules returns how many routing rules of this package the kernel has. It needs no privileges.
func countRoutingRules() int {
	own := &netlink.Rule{Priority: routePriority, Table: routeTable}
	const fields = netlink.RT_FILTER_PRIORITY | netlink.RT_FILTER_TABLE

	rules, _ := netlink.RuleListFiltered(netlink.FAMILY_V4, own, fields) // a kernel without policy routing has none
	return len(rules)
}

// setRoutes replaces the routing rules with those of a state.
func (sys System) setRoutes(next State) error {
	script := dropRoutes(sys.countRouted()) + next.routes()
	if script == "" {
		return nil
	}

	if err := sys.run(script, sys.find("ip"), "-batch", "-"); err != nil {
		return fmt.Errorf("change the routing rules: %w", err)
	}
	return nil
}
