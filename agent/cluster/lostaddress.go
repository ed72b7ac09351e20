// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"syscall"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// A node with a new address still reaches the others, so nothing looks wrong. But users dial the address that it
// advertises. Behind NAT, a host never has that address. So only one that the host has had before counts as lost.

// ownAddressFile, in Config.Dir, has the last advertised address that was the host's own.
const ownAddressFile = "own-address"

// AddressProblems reports an advertised address that this host no longer has. A nil Node has none.
func (n *Node) AddressProblems() []api.Problem {
	if n == nil || n.noteOwnAddress() {
		return nil
	}

	ip := n.advertised.Addr()
	if noted, _ := os.ReadFile(filepath.Join(n.cfg.Dir, ownAddressFile)); string(noted) != ip.String() {
		return nil
	}

	text := fmt.Sprintf("this host no longer has the address %v, which users and nodes use to reach it", ip)
	if now, found := sourceFor(n.advertised); found {
		text += fmt.Sprintf("; it now has %v", now)
	}
	return []api.Problem{{About: "address", Text: text,
		Hint: "restore the host's old address, or put the new one in cluster.advertise and url (or in DNS, " +
			"if they use a hostname) and restart the agent"}}
}

// noteOwnAddress returns false if the host lacks the advertised address.
func (n *Node) noteOwnAddress() bool {
	ip := n.advertised.Addr()
	socket, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(ip, 0)))
	if err != nil {
		return !errors.Is(err, syscall.EADDRNOTAVAIL)
	}
	socket.Close()

	path := filepath.Join(n.cfg.Dir, ownAddressFile)
	if noted, _ := os.ReadFile(path); string(noted) != ip.String() {
		_ = atomicfile.Write(path, []byte(ip.String())) // the next call tries again, and a full disk has its own problem
	}
	return true
}

// sourceFor returns the address from which this host would send to another one. It sends nothing.
func sourceFor(to netip.AddrPort) (_ netip.Addr, found bool) {
	socket, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
	if err != nil {
		return netip.Addr{}, false
	}
	defer socket.Close()

	return socket.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), true
}
