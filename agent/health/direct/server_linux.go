// SPDX-License-Identifier: Apache-2.0

// Package direct inspects a server on this host to see where it listens and who is connected to it directly, bypassing
// Curfew. It only sees TCP in this network namespace, and it can't see firewalls. It must never connect to the server
// or close a connection.
package direct

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/curfew-proxy/curfew/bpf"
)

var (
	errRemote     = errors.New("its server isn't on the node's host")
	errNoListener = errors.New("its server isn't listening in the node's network namespace")
	errSameUser   = errors.New("its server runs as the agent's user")
)

// Upstream is the address of a server on this host.
type Upstream struct {
	Port      uint16
	HostAddrs []netip.Addr // of all interfaces

	addrs []netip.Addr // of its name
}

// Resolve looks up a host:port. It returns an error if that is on another host.
func Resolve(ctx context.Context, upstream string) (*Upstream, error) {
	host, portText, _ := net.SplitHostPort(upstream) // the agent has checked it
	port, _ := strconv.ParseUint(portText, 10, 16)
	u := &Upstream{Port: uint16(port)}

	own, err := net.InterfaceAddrs()
	if err != nil {
		return nil, err
	}
	for _, a := range own {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			u.HostAddrs = append(u.HostAddrs, prefix.Addr())
		}
	}

	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	for _, a := range addrs {
		if u.onHost(a.Unmap()) {
			u.addrs = append(u.addrs, a.Unmap())
		}
	}

	if len(u.addrs) == 0 {
		return nil, errRemote
	}
	return u, nil
}

func (u *Upstream) onHost(a netip.Addr) bool {
	return a.IsLoopback() || slices.Contains(u.HostAddrs, a)
}

// Server is the program that listens at an upstream.
type Server struct {
	*Upstream
	atPort []bpf.PortSocket // all listeners, also those of other programs
	own    []bpf.PortSocket
}

// FindServer finds the listeners of an upstream. Those at other addresses belong to the same server if they have its
// user and its cgroup. The error says why nothing is known.
func FindServer(ctx context.Context, upstream string, agentUID uint32) (*Server, error) {
	u, err := Resolve(ctx, upstream)
	if err != nil {
		return nil, err
	}
	atPort, err := bpf.Listeners(u.Port)
	if err != nil {
		return nil, err
	}

	for _, addr := range u.addrs {
		first, found := listenerFor(addr, atPort)
		if !found {
			continue
		}
		if first.UID == agentUID {
			return nil, errSameUser
		}

		isOther := func(l bpf.PortSocket) bool { return l.UID != first.UID || l.Cgroup != first.Cgroup }
		return &Server{Upstream: u, atPort: atPort, own: slices.DeleteFunc(slices.Clone(atPort), isOther)}, nil
	}
	return nil, errNoListener
}

// listenerFor returns the listener that gets the connections to an address.
func listenerFor(addr netip.Addr, listeners []bpf.PortSocket) (_ bpf.PortSocket, found bool) {
	choices := []netip.Addr{addr, netip.IPv6Unspecified()}
	if addr.Is4() {
		choices = slices.Insert(choices, 1, netip.IPv4Unspecified())
	}

	for _, choice := range choices {
		for _, l := range listeners {
			if l.Local.Addr() == choice {
				return l, true
			}
		}
	}
	return bpf.PortSocket{}, false
}

// Outside returns the addresses of the server's listeners that are not on loopback.
func (s *Server) Outside() (list []string) {
	for _, l := range s.own {
		if !l.Local.Addr().IsLoopback() {
			list = append(list, l.Local.String())
		}
	}

	slices.Sort(list)
	return slices.Compact(list)
}

// AgentUID returns the user of the agent that listens at some addresses.
func AgentUID(addresses []netip.AddrPort) (uint32, error) {
	for _, at := range addresses {
		listeners, err := bpf.Listeners(at.Port())
		if err != nil {
			return 0, err
		}
		if l, found := listenerFor(at.Addr().Unmap(), listeners); found {
			return l.UID, nil
		}
	}
	return 0, errors.New("the agent isn't listening in this network namespace")
}
