// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lastbyte

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
)

// The three hosts, and the two links between them:
//
//	client 10.88.1.x -- 10.88.1.254 agent 10.88.2.254 -- 10.88.2.1 upstream
//	       fd88:1::x -- fd88:1::fe        fd88:2::fe  -- fd88:2::1
var (
	agentAddr    = map[int]string{4: "10.88.1.254", 6: "fd88:1::fe"}
	upstreamAddr = map[int]string{4: "10.88.2.1", 6: "fd88:2::1"}
)

// clientAddrs is the number of the client's addresses per family. A plain listener identifies a session by its source address, so each
// live session needs one.
const clientAddrs = 200

func clientAddr(family, n int) netip.Addr {
	n = 1 + n%clientAddrs
	if family == 4 {
		return netip.AddrFrom4([4]byte{10, 88, 1, byte(n)})
	}
	return netip.MustParseAddr(fmt.Sprintf("fd88:1::1:%x", n))
}

// threeHosts creates and connects the hosts.
func threeHosts(t testing.TB) (client, agent, upstream *network.Host) {
	t.Helper()
	client, agent, upstream = newHost(t), newHost(t), newHost(t)
	var addresses []string
	for n := range clientAddrs {
		for _, family := range families {
			addresses = append(addresses, clientAddr(family, n).String())
		}
	}
	err := errors.Join(
		network.Link(client, agent, "client"), network.Link(agent, upstream, "upstream"),
		client.Address("client0", addresses...),
		agent.Address("client1", agentAddr[4], agentAddr[6]),
		agent.Address("upstream0", "10.88.2.254", "fd88:2::fe"),
		upstream.Address("upstream1", upstreamAddr[4], upstreamAddr[6]),
	)
	kit.Check(t, err)
	return client, agent, upstream
}

func newHost(t testing.TB) *network.Host {
	t.Helper()
	h := kit.Must(network.NewHost())(t)
	t.Cleanup(func() { h.Close() })
	return h
}

// listen returns a listener on a host. The end of the test closes it.
func listen(t testing.TB, h *network.Host, addr string) *net.TCPListener {
	t.Helper()
	l := kit.Must(h.Listen(addr))(t)
	t.Cleanup(func() { l.Close() })
	return l
}
