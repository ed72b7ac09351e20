// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package netfault cuts, splits and slows the networks of tests. It needs root, and Lose needs nft(8).
package netfault

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/demo/network"
)

// Cut disconnects host i.
func Cut(n *network.Network, i int) error {
	return n.Switch.Do(func() error { return netlink.LinkSetDown(n.Port(i)) })
}

// Mend connects host i again.
func Mend(n *network.Network, i int) error {
	return n.Switch.Do(func() error { return netlink.LinkSetUp(n.Port(i)) })
}

// Split moves hosts to a switch of their own: they reach each other, but no other host.
func Split(n *network.Network, hosts ...int) error { return connect(n, "lan2", hosts) }

// Unite undoes Split.
func Unite(n *network.Network, hosts ...int) error { return connect(n, "lan", hosts) }

// connect connects hosts to a bridge, which it creates if necessary.
func connect(n *network.Network, bridge string, hosts []int) error {
	return n.Switch.Do(func() error {
		attrs := netlink.NewLinkAttrs()
		attrs.Name = bridge
		named := &netlink.Device{LinkAttrs: attrs} // netlink finds it by its name
		if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attrs}); err != nil && !errors.Is(err, unix.EEXIST) {
			return err
		}
		if err := netlink.LinkSetUp(named); err != nil {
			return err
		}
		for _, i := range hosts {
			if err := netlink.LinkSetMaster(n.Port(i), named); err != nil {
				return err
			}
		}
		return nil
	})
}

// Lose makes every host drop a percentage of its incoming UDP packets.
func Lose(n *network.Network, percent int) error {
	var errs []error
	for _, h := range n.Hosts {
		errs = append(errs, lose(h, percent))
	}
	return errors.Join(errs...)
}

// lose makes a host drop a percentage of its incoming UDP packets.
func lose(h *network.Host, percent int) error {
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

// Narrow makes the switch drop larger packets in silence, as a tunnel behind a firewall does. The hosts keep their MTU.
func Narrow(n *network.Network, mtu int) error {
	var errs []error
	for i, h := range n.Hosts {
		errs = append(errs, h.Do(sendSinglePackets), n.Switch.Do(func() error { return netlink.LinkSetMTU(n.Port(i), mtu) }))
	}
	return errors.Join(errs...)
}

// sendSinglePackets turns segmentation offload off, because a batch of packets passes a bridge at any MTU.
func sendSinglePackets() error {
	links, err := netlink.LinkList()
	for _, link := range links {
		err = errors.Join(err, netlink.LinkSetGSOMaxSegs(link, 1))
	}
	return err
}

// Shape limits the sending rate of an interface. Its queue holds up to 20 MB.
func Shape(h *network.Host, dev string, mbitPerSecond int) error {
	return h.Do(func() error {
		link, err := netlink.LinkByName(dev)
		if err != nil {
			return err
		}
		rate := uint64(mbitPerSecond) * 1e6 / 8
		return netlink.QdiscReplace(&netlink.Tbf{
			LinkIndex: link.Attrs().Index, Handle: netlink.MakeHandle(1, 0), Parent: netlink.HANDLE_ROOT,
			Rate: rate, Buffer: netlink.Xmittime(rate, 64<<10), Limit: 20 << 20,
		})
	})
}
