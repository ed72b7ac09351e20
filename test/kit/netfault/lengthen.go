// SPDX-License-Identifier: Apache-2.0

//go:build linux

package netfault

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net/netip"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
)

// Distance makes interfaces that exist already behave like long lines, for IPv4. Addresses and the other faults of
// this package stay as they are.
type Distance struct {
	Between func(from, to netip.AddrPort) Path
	MTU     int    // 0: as it is
	Seed    uint64 // of jitter and loss
}

// Spread puts the distance between all hosts of a network, and between them and its switch, until the test ends.
func (d Distance) Spread(t testing.TB, n *network.Network) {
	t.Helper()

	err := n.Switch.Do(func() error { return d.Lengthen(t, "lan") })
	for i, host := range n.Hosts {
		d.Seed++
		err = errors.Join(err, host.Do(func() error { return d.Lengthen(t, n.Device(i)) }))
	}
	kit.Check(t, err)
}

// Lengthen delays what an interface of the calling thread's host sends, until the test ends. That can be "lo".
//
// A filter diverts the packets to a TAP device, and this process sends them later, past the filter.
func (d Distance) Lengthen(t testing.TB, device string) error {
	if err := kit.Isolated(); err != nil {
		return err
	}

	host, err := netlink.NewHandle(unix.NETLINK_ROUTE) // the cleanup runs on another thread
	if err != nil {
		return err
	}
	t.Cleanup(host.Close)

	link, err := host.LinkByName(device)
	if err != nil {
		return err
	}
	if err := d.prepare(link); err != nil {
		return err
	}

	out, err := openBypass(link)
	if err != nil {
		return err
	}
	t.Cleanup(func() { out.Close() })

	tap := &netlink.Tuntap{Name: "far-" + device, Mode: netlink.TUNTAP_MODE_TAP,
		Flags: netlink.TUNTAP_NO_PI, Queues: 1, NonPersist: true}
	if err := host.LinkAdd(tap); err != nil {
		return err
	}

	index := link.Attrs().Index
	hook := &netlink.Clsact{LinkIndex: index, Parent: netlink.HANDLE_CLSACT}
	divert := &netlink.U32{
		LinkIndex: index, Parent: netlink.HANDLE_MIN_EGRESS, Protocol: unix.ETH_P_IP,
		Actions: []netlink.Action{netlink.NewMirredAction(tap.Index)},
	}

	var carrying sync.WaitGroup
	carrying.Go(func() { carry(out, tap.Fds[0], d.scheduler()) })
	t.Cleanup(func() {
		_ = host.QdiscDel(hook) // the interface may be gone
		tap.Fds[0].Close()
		carrying.Wait()
	})
	return errors.Join(host.LinkSetTxQLen(tap, 10_000), host.LinkSetUp(tap), host.QdiscAdd(hook), host.FilterAdd(divert))
}

func (d Distance) prepare(link netlink.Link) (err error) {
	if d.MTU > 0 {
		err = netlink.LinkSetMTU(link, d.MTU)
	}

	if link.Attrs().Name == "lo" { // its packets now seem to come from outside
		for _, setting := range []string{"route_localnet", "accept_local"} {
			err = errors.Join(err, os.WriteFile("/proc/sys/net/ipv4/conf/lo/"+setting, []byte("1"), 0))
		}
	}
	return err
}

// openBypass returns a socket that sends Ethernet frames without passing the filters of an interface.
func openBypass(link netlink.Link) (*os.File, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}

	err = errors.Join(
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_QDISC_BYPASS, 1),
		unix.Bind(fd, &unix.SockaddrLinklayer{Ifindex: link.Attrs().Index}))
	if err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), "packet socket"), nil
}

// scheduler returns the function for carry.
func (d Distance) scheduler() func(frame []byte) (time.Time, bool) {
	const (
		typeAt   = 12
		typeIPv4 = "\x08\x00"
		endsAt   = 26 // without IP options, two ports follow the two addresses
		endsSize = 12
	)
	flows := map[[endsSize]byte]*flow{}
	random := rand.New(rand.NewPCG(d.Seed, 0))

	return func(frame []byte) (time.Time, bool) {
		if len(frame) < endsAt+endsSize || string(frame[typeAt:typeAt+2]) != typeIPv4 {
			return time.Time{}, false // the TAP device's own
		}

		ends := [endsSize]byte(frame[endsAt:])
		if flows[ends] == nil {
			flows[ends] = &flow{}
		}

		from := netip.AddrPortFrom(netip.AddrFrom4([4]byte(ends[0:])), binary.BigEndian.Uint16(ends[8:]))
		to := netip.AddrPortFrom(netip.AddrFrom4([4]byte(ends[4:])), binary.BigEndian.Uint16(ends[10:]))
		return flows[ends].send(d.Between(from, to), len(frame), random)
	}
}
