// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
)

// The kernel chooses the source address of a connection before nftables redirects it. For a server's IP address, that
// would be the address of the Wi-Fi. In the next network, the program could no longer hear from `curfew up`, not even of
// the connection's end. So a routing rule gives each such connection a source that never changes.

const (
	routeTable    = 12764 // the digits of 127.64.0.0/10; any unused number would do
	routePriority = 4096  // before the main table, and the rules of most VPNs
)

// routedSource is the source address of connections that match a routing rule. It is from a reserved range, and a route
// makes it local. With 127.0.0.1, open connections would hang as soon as a VPN put its own rule first.
var routedSource = netip.AddrFrom4([4]byte{240, 127, 64, 1})

// routingRule sends a user's TCP packets from one source to one destination to routeTable.
type routingRule struct {
	uid         uint32
	source      netip.Addr
	destination netip.AddrPort
}

// routing is what the kernel has, or should have. The zero value is a computer without addresses.
type routing struct {
	rules     map[routingRule]bool
	hasRoute  bool // the only route of routeTable, which leads to loopback
	hasSource bool // the route that makes routedSource local
}

// routingRules returns the rules for a user's redirect. A name on loopback needs none.
func (r Redirect) routingRules(uid uint32) (rules []routingRule) {
	port := r.address().Port
	if port == math.MaxUint16 { // the kernel refuses a rule for this port
		return nil
	}

	for _, ip := range r.Real {
		// A socket has no source while it connects. One that was connected directly has another, and is left alone.
		for _, source := range []netip.Addr{netip.IPv4Unspecified(), routedSource} {
			rules = append(rules, routingRule{uid: uid, source: source, destination: netip.AddrPortFrom(ip, port)})
		}
	}
	return rules
}

func (s State) routing() routing {
	rules := map[routingRule]bool{}
	for _, in := range s.Installations {
		for _, r := range in.Redirects {
			for _, rule := range r.routingRules(in.UID) {
				rules[rule] = true
			}
		}
	}
	return routing{rules: rules, hasRoute: len(rules) > 0, hasSource: len(rules) > 0}
}

// covers reports whether there are rules, and all are in effect.
func (r routing) covers(rules []routingRule) bool {
	isMissing := func(rule routingRule) bool { return !r.rules[rule] }
	return r.hasRoute && r.hasSource && len(rules) > 0 && !slices.ContainsFunc(rules, isMissing)
}

// changeTo returns a script for `ip -batch`, or "" if nothing differs. It does not touch the rules that stay, because
// programs use them meanwhile.
func (r routing) changeTo(next routing) string {
	script := r.commandsForRest("delete", next) + next.commandsForRest("add", r)

	// Routes come last: a kernel without policy routing refuses the rules, but would put a route into the main table.
	script += changeRoute(r.hasSource, next.hasSource, fmt.Sprintf("local %s dev lo table local", routedSource))
	script += changeRoute(r.hasRoute, next.hasRoute, fmt.Sprintf("default dev lo src %s table %d", routedSource, routeTable))
	return script
}

func changeRoute(exists, isWanted bool, route string) string {
	switch {
	case isWanted && !exists:
		return "route add " + route + " protocol kernel\n"
	case exists && !isWanted:
		return "route delete " + route + " protocol kernel\n"
	}
	return ""
}

func (r routing) isEmpty() bool { return len(r.rules) == 0 && !r.hasRoute && !r.hasSource }

// commandsForRest returns a command for each rule that the other routing lacks.
func (r routing) commandsForRest(verb string, other routing) string {
	var commands []string
	for rule := range r.rules {
		if !other.rules[rule] {
			commands = append(commands, rule.command(verb))
		}
	}

	slices.Sort(commands)
	return strings.Join(commands, "")
}

func (r routingRule) command(verb string) string {
	const tcp = 6 // its name would need /etc/protocols

	match := fmt.Sprintf("iif lo from %s/32 to %s ipproto %d dport %d uidrange %d-%d",
		r.source, r.destination.Addr(), tcp, r.destination.Port(), r.uid, r.uid)

	// systemd-networkd deletes other programs' rules, unless they have the protocol "kernel".
	return fmt.Sprintf("rule %s priority %d %s table %d protocol kernel\n", verb, routePriority, match, routeTable)
}
