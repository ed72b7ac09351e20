// SPDX-License-Identifier: Apache-2.0

//go:build linux

package netfault

import (
	"bytes"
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

	"github.com/curfew-proxy/curfew/internal/network"
)

// Line connects the host of the test with a new one. It delays all packets, and can pause. Not every kernel has netem,
// so the packets pass through this process.
type Line struct {
	Far    *network.Host
	FarIP  net.IP
	pauses atomic.Int32
}

var lines atomic.Int32

// NewLine returns a line with a round-trip time. The far host reaches all addresses of this one, except loopback.
func NewLine(t testing.TB, roundTrip time.Duration) *Line {
	t.Helper()
	far, err := network.NewHost()
	if err != nil {
		t.Fatal(err)
	}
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
	if err != nil {
		t.Fatal(err)
	}
	for i := range ends {
		queue := make(chan packet, 10_000)
		carrying.Go(func() { l.receive(ends[i], queue, roundTrip/2) })
		carrying.Go(func() {
			for p := range queue {
				time.Sleep(time.Until(p.due))
				_, _ = ends[1-i].Write(p.data) // fails at the end of the test
			}
		})
	}
	return l
}

// Pause drops all packets until resume is called.
func (l *Line) Pause() (resume func()) {
	l.pauses.Add(1)
	return func() { l.pauses.Add(-1) }
}

// PowerCut calls kill, which ends the programs of the far host, and lets that host forget their connections. No packet
// tells the peers. The line stays paused until resume is called.
func (l *Line) PowerCut(t testing.TB, kill func()) (resume func()) {
	t.Helper()
	resume = l.Pause()
	kill()

	if err := l.Far.Do(exec.Command("ss", "--kill", "--tcp", "state", "connected").Run); err != nil {
		t.Fatal(err)
	}
	return resume
}

type packet struct {
	data []byte
	due  time.Time
}

// lineMTU is that of jumbo frames, which save the test time.
const lineMTU = 9000

func (l *Line) receive(from *os.File, queue chan<- packet, delay time.Duration) {
	defer close(queue)
	for buf := make([]byte, lineMTU); ; {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		if l.pauses.Load() == 0 {
			queue <- packet{bytes.Clone(buf[:n]), time.Now().Add(delay)}
		}
	}
}

func openTUN(ip net.IP) (*os.File, error) {
	tun := &netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{Name: fmt.Sprint("line", ip[2])}, Mode: netlink.TUNTAP_MODE_TUN,
		Flags: netlink.TUNTAP_NO_PI, Queues: 1, NonPersist: true}
	if err := netlink.LinkAdd(tun); err != nil {
		return nil, err
	}
	address := &netlink.Addr{IPNet: &net.IPNet{IP: ip, Mask: net.CIDRMask(24, 32)}}
	return tun.Fds[0], errors.Join(netlink.LinkSetMTU(tun, lineMTU), netlink.LinkSetTxQLen(tun, 10_000),
		netlink.AddrAdd(tun, address), netlink.LinkSetUp(tun))
}
