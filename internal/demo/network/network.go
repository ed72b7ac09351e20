// SPDX-License-Identifier: Apache-2.0

//go:build linux

package network

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Link connects two hosts with a pair of interfaces without addresses: NAME0 on a and NAME1 on b.
func Link(a, b *Host, name string) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name = name + "0"
	pair := &netlink.Veth{LinkAttrs: attrs, PeerName: name + "1", PeerNamespace: netlink.NsFd(b.Fd())}
	if err := a.Do(func() error { return errors.Join(netlink.LinkAdd(pair), netlink.LinkSetUp(pair)) }); err != nil {
		return fmt.Errorf("link %s: %w", name, err)
	}
	return b.Do(func() error { return netlink.LinkSetUp(device(name + "1")) })
}

// device returns an interface that netlink requests find by name.
func device(name string) netlink.Link {
	return &netlink.Device{Name: name}
}

// Address adds addresses to an interface, in networks of /24 or /64.
func (h *Host) Address(dev string, addresses ...string) error {
	return h.Do(func() error {
		for _, a := range addresses {
			ip, bits := net.ParseIP(a), 64
			if ip.To4() != nil {
				ip, bits = ip.To4(), 24
			}
			mask := net.CIDRMask(bits, 8*len(ip))
			// No other host has the address, so duplicate detection is not necessary.
			if err := netlink.AddrAdd(device(dev), &netlink.Addr{IPNet: &net.IPNet{IP: ip, Mask: mask}, Flags: unix.IFA_F_NODAD}); err != nil {
				return fmt.Errorf("address %s on %s: %w", a, dev, err)
			}
		}
		return nil
	})
}

// Network has hosts on one switch. Their addresses are 10.87.0.1 and so on. The switch is a host, too, with 10.87.0.254.
type Network struct {
	Switch *Host
	Hosts  []*Host
}

// network is the address range of a Network. It is private (RFC 1918).
var network = netip.AddrFrom4([4]byte{10, 87, 0, 0})

// NewNetwork creates a switch with up to 250 hosts. Close it after use.
func NewNetwork(hosts int) (_ *Network, err error) {
	n := &Network{}
	defer func() {
		if err != nil {
			n.Close()
		}
	}()
	if n.Switch, err = NewHost(); err != nil {
		return nil, err
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name = "lan"
	lan := &netlink.Bridge{LinkAttrs: attrs}
	err = n.Switch.Do(func() error { return errors.Join(netlink.LinkAdd(lan), netlink.LinkSetUp(lan)) })
	if err = errors.Join(err, n.Switch.Address("lan", n.SwitchAddr())); err != nil {
		return nil, err
	}
	for i := range hosts {
		h, err := NewHost()
		if err != nil {
			return nil, err
		}
		n.Hosts = append(n.Hosts, h)
		if err := Link(n.Switch, h, port(i)); err != nil {
			return nil, err
		}
		err = n.Switch.Do(func() error { return netlink.LinkSetMaster(n.Port(i), lan) })
		if err = errors.Join(err, h.Address(n.Device(i), n.Addr(i))); err != nil {
			return nil, err
		}
	}
	return n, nil
}

// Port returns the interface of the switch that leads to host i.
func (n *Network) Port(i int) netlink.Link { return device(port(i) + "0") }

// Device returns the name of the interface of host i.
func (n *Network) Device(i int) string { return port(i) + "1" }

func port(i int) string { return fmt.Sprintf("host%d-", i) }

// Addr returns the address of host i.
func (n *Network) Addr(i int) string {
	a := network.As4()
	a[3] = byte(i + 1)
	return netip.AddrFrom4(a).String()
}

// SwitchAddr returns the address of the switch.
func (n *Network) SwitchAddr() string { return n.Addr(253) }

// Close closes the hosts. Each exists until its last process ends.
func (n *Network) Close() {
	for _, h := range append(n.Hosts, n.Switch) {
		if h != nil {
			_ = h.Close() // a descriptor
		}
	}
}
