// SPDX-License-Identifier: Apache-2.0

//go:build linux

package netfault

import (
	"errors"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

const timeout = 10 * time.Second

// reach reports whether host 0 can connect to host 1.
func reach(t *testing.T, n *network.Network, within time.Duration) bool {
	t.Helper()
	l := kit.Must(n.Hosts[1].Listen(net.JoinHostPort(n.Addr(1), "0")))(t)
	defer l.Close()
	c, err := n.Hosts[0].Dial("", l.Addr().String(), within)
	if err != nil {
		return false
	}
	return c.Close() == nil
}

func newNetwork(t *testing.T, hosts int) *network.Network {
	t.Helper()
	kit.Need(t, kit.Isolation)
	n := kit.Must(network.NewNetwork(hosts))(t)
	t.Cleanup(n.Close)
	return n
}

func TestCutAndMend(t *testing.T) {
	n := newNetwork(t, 2)
	if !reach(t, n, timeout) {
		t.Fatal("hosts on one switch cannot reach each other")
	}
	kit.Check(t, Cut(n, 1))
	if reach(t, n, 200*time.Millisecond) {
		t.Fatal("a disconnected host is reachable")
	}
	kit.Check(t, Mend(n, 1))
	if !reach(t, n, timeout) {
		t.Fatal("a host is not reachable after Mend")
	}
}

// If a function on a host fails the test, the test must end and not hang.
func TestFailureOnAHostEndsTheTest(t *testing.T) {
	kit.Need(t, kit.Isolation)
	h := kit.Must(network.NewHost())(t)
	defer h.Close()
	ended, returned := make(chan struct{}), false
	go func() {
		defer close(ended)
		_ = h.Do(func() error { runtime.Goexit(); return nil }) // like t.Fatal
		returned = true
	}()
	select {
	case <-ended:
		if returned {
			t.Error("the test continues")
		}
	case <-time.After(timeout):
		t.Fatal("the test hangs")
	}
}

// Lose drops the right share of packets in both directions, and 0 ends the loss.
func TestLose(t *testing.T) {
	peers.Need(t, "nft")
	n := newNetwork(t, 2)
	for _, percent := range []int{20, 0} {
		kit.Check(t, Lose(n, percent))
		const packets = 2000
		got := count(t, n, packets)
		if want := packets * (100 - percent) / 100; got < want-packets/10 || got > want+packets/10 {
			t.Errorf("of %d packets %d came through, with %d%% loss", packets, got, percent)
		}
	}
}

// count sends packets from host 0 to host 1 and returns the number that arrive.
func count(t *testing.T, n *network.Network, packets int) (got int) {
	t.Helper()
	var from, to *net.UDPConn
	err := errors.Join(
		n.Hosts[1].Do(func() (err error) {
			to, err = net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(n.Addr(1))})
			return err
		}),
		n.Hosts[0].Do(func() (err error) {
			from, err = net.DialUDP("udp", nil, to.LocalAddr().(*net.UDPAddr))
			return err
		}))
	kit.Check(t, err)
	defer from.Close()
	defer to.Close()
	for range packets {
		kit.Must(from.Write([]byte{1}))(t)
		// Reading in between keeps the receive buffer from overflowing.
		_ = to.SetReadDeadline(time.Now().Add(time.Millisecond)) // fails only on a closed socket
		if _, err := to.Read(make([]byte, 8)); err == nil {
			got++
		}
	}
	return got
}
