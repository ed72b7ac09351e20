// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// dropTable deletes the table, also if there is none.
const dropTable = "add table ip curfew_addresses\ndelete table ip curfew_addresses\n"

// rules returns a script that nft loads in one transaction. It has only numbers, and no text from an agent.
//
// A redirect applies only to its user, so several users can have one address.
//
// Each destination gets a source address of its own. Otherwise two connections from one source port, to two addresses
// of a service, would look alike at its local port. The kernel would change the source port of the second, and the
// client could not find its owner.
func (s State) rules() string {
	var output, postrouting strings.Builder
	fmt.Fprintf(&output, "\t\tip daddr %s meta l4proto tcp dnat to 127.0.0.1\n", s.Probe)

	for _, in := range s.Installations {
		for _, r := range in.Redirects {
			for _, d := range s.destinations(r) {
				fmt.Fprintf(&output, "\t\tip daddr %s tcp dport %d meta skuid %d dnat to 127.0.0.1:%d\n",
					d.Addr(), d.Port(), in.UID, r.Port)
				fmt.Fprintf(&postrouting,
					"\t\tip daddr 127.0.0.1 tcp dport %d ct original ip daddr %s ct original proto-dst %d snat to %s\n",
					r.Port, d.Addr(), d.Port(), sourceFor(d))
			}
		}
	}

	// A server on 0.0.0.0 would answer other users, and at the other ports of a name.
	for _, name := range slices.Sorted(maps.Keys(s.Names)) {
		fmt.Fprintf(&output, "\t\tip daddr %s reject\n", s.Names[name])
	}

	return "# Written by curfew addresses --install.\n" + dropTable + "table ip curfew_addresses {\n" +
		"\tchain output {\n\t\ttype nat hook output priority -110;\n" + output.String() + "\t}\n" +
		"\tchain postrouting {\n\t\ttype nat hook postrouting priority 90;\n" + postrouting.String() + "\t}\n}\n"
}

// sourceFor returns the address from which connections to a destination seem to come at the local port.
func sourceFor(destination netip.AddrPort) netip.Addr {
	return hashInto(sourceRange, destination.String())
}

// probeTimeout matters only if a firewall drops packets on loopback.
const probeTimeout = time.Second

// loaded reports whether the kernel redirects the probe of a state. Only root may list rules, so it connects
// to a listener of its own. No service, and no other computer, sees that.
func (thisComputer) loaded(probe netip.Addr) bool {
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return false
	}
	defer l.Close()

	port := l.Addr().(*net.TCPAddr).AddrPort().Port()
	conn, err := net.DialTimeout("tcp4", netip.AddrPortFrom(probe, port).String(), probeTimeout)
	if err != nil {
		return false
	}
	defer conn.Close()
	return true
}

// source returns the source address that the kernel chooses for a destination without a routing rule, because
// those match only TCP. It sends no packet.
func (thisComputer) source(destination netip.AddrPort) (netip.Addr, error) {
	conn, err := net.DialUDP("udp4", nil, net.UDPAddrFromAddrPort(destination))
	if err != nil {
		return netip.Addr{}, err
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr(), nil
}

// OriginalSources returns the addresses that the program's socket can have for a redirected connection, the usual one
// first. Seen is its remote address at the local port, and destination is what the program has connected to.
func OriginalSources(seen, destination netip.AddrPort) []netip.AddrPort {
	if !sourceRange.Contains(seen.Addr().Unmap()) { // somebody else's rule
		return []netip.AddrPort{seen}
	}

	var sources []netip.AddrPort
	if !destination.Addr().IsLoopback() {
		sources = append(sources, netip.AddrPortFrom(routedSource, seen.Port()))
	}

	// A name has no routing rule. That of an IP address can be gone, or a VPN can have put its own first.
	if other, err := (thisComputer{}).source(destination); err == nil {
		sources = append(sources, netip.AddrPortFrom(other, seen.Port()))
	}
	return sources
}
