// SPDX-License-Identifier: Apache-2.0

//go:build linux

package netfault

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
)

// Line connects the host of the test with a new one. It delays all packets, and can pause. Not every kernel has netem,
// so the packets pass through this process.
type Line struct {
	Far    *network.Host
	FarIP  net.IP
	pauses atomic.Int32

	forgotten sync.Map // see Forget
}

var lines atomic.Int32

// NewLine returns a line with a round-trip time. The far host reaches all addresses of this one, except loopback.
func NewLine(t testing.TB, roundTrip time.Duration) *Line {
	t.Helper()
	kit.Check(t, kit.Isolated())
	far, err := network.NewHost()
	kit.Check(t, err)
	n := byte(lines.Add(1))
	l := &Line{Far: far, FarIP: net.IP{10, 89, n, 2}}
	var ends [2]*os.File
	var carrying sync.WaitGroup
	t.Cleanup(func() {
		ends[0].Close()
		ends[1].Close()
		carrying.Wait()
		far.Close()
	})
	ends[0], err = openTUN(net.IP{10, 89, n, 1})
	err = errors.Join(err, far.Do(func() (err error) {
		ends[1], err = openTUN(l.FarIP)
		return errors.Join(err, netlink.RouteAdd(&netlink.Route{Gw: net.IP{10, 89, n, 1}}))
	}))
	kit.Check(t, err)

	schedule := func(packet []byte) (time.Time, bool) {
		return time.Now().Add(roundTrip / 2), l.pauses.Load() == 0 && !l.isForgotten(packet)
	}
	for i := range ends {
		carrying.Go(func() { carry(ends[1-i], ends[i], schedule) })
	}
	return l
}

// Pause drops all packets until resume is called.
func (l *Line) Pause() (resume func()) {
	l.pauses.Add(1)
	return func() { l.pauses.Add(-1) }
}

// LeaveNetwork takes the address and the routes from the far host, as a laptop loses them without Wi-Fi.
func (l *Line) LeaveNetwork(t testing.TB) {
	t.Helper()
	l.onFarEnd(t, func(link netlink.Link) error { return netlink.AddrDel(link, addressOnLine(l.FarIP)) })
}

// JoinNetwork gives the far host an address with this last byte, after LeaveNetwork. At first, that is 2.
func (l *Line) JoinNetwork(t testing.TB, host byte) {
	t.Helper()
	l.FarIP = net.IP{10, 89, l.FarIP[2], host}
	gateway := &netlink.Route{Gw: net.IP{10, 89, l.FarIP[2], 1}}

	l.onFarEnd(t, func(link netlink.Link) error {
		return errors.Join(netlink.AddrAdd(link, addressOnLine(l.FarIP)), netlink.RouteReplace(gateway))
	})
}

func (l *Line) onFarEnd(t testing.TB, change func(netlink.Link) error) {
	t.Helper()
	err := l.Far.Do(func() error {
		link, err := netlink.LinkByName(fmt.Sprint("line", l.FarIP[2]))
		if err != nil {
			return err
		}
		return change(link)
	})
	kit.Check(t, err)
}

func addressOnLine(ip net.IP) *netlink.Addr {
	return &netlink.Addr{IPNet: &net.IPNet{IP: ip, Mask: net.CIDRMask(24, 32)}}
}

// Forget drops all packets of the connection from a TCP port of the far host, as a NAT does that has never seen it.
func (l *Line) Forget(port uint16) { l.forgotten.Store(port, true) }

// isForgotten reports whether a packet is one of IPv4 and TCP with such a port.
func (l *Line) isForgotten(packet []byte) bool {
	const ipv4WithoutOptions, headerSize, tcp = 0x45, 20, 6
	if len(packet) < headerSize+4 || packet[0] != ipv4WithoutOptions || packet[9] != tcp {
		return false
	}

	_, from := l.forgotten.Load(binary.BigEndian.Uint16(packet[headerSize:]))
	_, to := l.forgotten.Load(binary.BigEndian.Uint16(packet[headerSize+2:]))
	return from || to
}

// PowerCut calls kill, which ends the programs of the far host, and lets that host forget their connections. No packet
// tells the peers. The line stays paused until resume is called.
func (l *Line) PowerCut(t testing.TB, kill func()) (resume func()) {
	t.Helper()
	resume = l.Pause()
	kill()

	kit.Check(t, l.Far.Do(exec.Command("ss", "--kill", "--tcp", "state", "connected").Run))
	return resume
}

// lineMTU is that of jumbo frames, which save the test time.
const lineMTU = 9000

func openTUN(ip net.IP) (*os.File, error) {
	tun := &netlink.Tuntap{Name: fmt.Sprint("line", ip[2]), Mode: netlink.TUNTAP_MODE_TUN,
		Flags: netlink.TUNTAP_NO_PI, Queues: 1, NonPersist: true}
	if err := netlink.LinkAdd(tun); err != nil {
		return nil, err
	}
	return tun.Fds[0], errors.Join(netlink.LinkSetMTU(tun, lineMTU), netlink.LinkSetTxQLen(tun, 10_000),
		netlink.AddrAdd(tun, addressOnLine(ip)), netlink.LinkSetUp(tun))
}
