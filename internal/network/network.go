// SPDX-License-Identifier: Apache-2.0

//go:build linux

package network

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"strings"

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
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: name}}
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
		err = n.Switch.Do(func() error { return netlink.LinkSetMaster(device(port(i)+"0"), lan) })
		if err = errors.Join(err, h.Address(port(i)+"1", n.Addr(i))); err != nil {
			return nil, err
		}
	}
	return n, nil
}

func port(i int) string { return fmt.Sprintf("host%d-", i) }

// Addr returns the address of host i.
func (n *Network) Addr(i int) string {
	a := network.As4()
	a[3] = byte(i + 1)
	return netip.AddrFrom4(a).String()
}

// SwitchAddr returns the address of the switch.
func (n *Network) SwitchAddr() string { return n.Addr(253) }

// Cut disconnects host i. Mend connects it again.
func (n *Network) Cut(i int) error {
	return n.Switch.Do(func() error { return netlink.LinkSetDown(device(port(i) + "0")) })
}

func (n *Network) Mend(i int) error {
	return n.Switch.Do(func() error { return netlink.LinkSetUp(device(port(i) + "0")) })
}

// Split moves hosts to a switch of their own: they reach each other, but no other host. Unite ends that.
func (n *Network) Split(hosts ...int) error { return n.connect("lan2", hosts) }

func (n *Network) Unite(hosts ...int) error { return n.connect("lan", hosts) }

// connect connects hosts to a bridge, which it creates if necessary.
func (n *Network) connect(bridge string, hosts []int) error {
	return n.Switch.Do(func() error {
		attrs := netlink.NewLinkAttrs()
		attrs.Name = bridge
		link := &netlink.Bridge{LinkAttrs: attrs}
		if err := netlink.LinkAdd(link); err != nil && !errors.Is(err, unix.EEXIST) {
			return err
		}
		if err := netlink.LinkSetUp(device(bridge)); err != nil {
			return err
		}
		for _, i := range hosts {
			if err := netlink.LinkSetMaster(device(port(i)+"0"), device(bridge)); err != nil {
				return err
			}
		}
		return nil
	})
}

// Lose makes every host drop a percentage of its incoming UDP packets.
func (n *Network) Lose(percent int) error {
	var errs []error
	for _, h := range n.Hosts {
		errs = append(errs, h.Lose(percent))
	}
	return errors.Join(errs...)
}

// Lose makes the host drop a percentage of its incoming UDP packets.
func (h *Host) Lose(percent int) error {
	commands := []string{"table inet lab", "delete table inet lab"} // delete needs an existing table
	if percent > 0 {
		commands = append(commands, "table inet lab",
			"add chain inet lab in { type filter hook input priority 0; policy accept; }",
			fmt.Sprintf("add rule inet lab in meta l4proto udp numgen random mod 100 < %d counter drop", percent))
	}
	cmd := exec.Command("/usr/sbin/nft", "-f", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n"))
	return h.Do(func() error {
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("nft: %w: %s", err, out)
		}
		return nil
	})
}

// Shape limits the sending rate of an interface. Its queue holds up to 20 MB.
func (h *Host) Shape(dev string, mbitPerSecond int) error {
	return h.Do(func() error {
		link, err := netlink.LinkByName(dev)
		if err != nil {
			return err
		}
		rate := uint64(mbitPerSecond) * 1e6 / 8
		return netlink.QdiscReplace(&netlink.Tbf{
			QdiscAttrs: netlink.QdiscAttrs{LinkIndex: link.Attrs().Index, Handle: netlink.MakeHandle(1, 0), Parent: netlink.HANDLE_ROOT},
			Rate:       rate, Buffer: netlink.Xmittime(rate, 64<<10), Limit: 20 << 20,
		})
	})
}

// Close closes the hosts. Each exists until its last process ends.
func (n *Network) Close() {
	for _, h := range append(n.Hosts, n.Switch) {
		if h != nil {
			_ = h.Close() // a descriptor
		}
	}
}
