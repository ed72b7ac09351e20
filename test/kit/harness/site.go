// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"fmt"
	"net"
	"sync"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

const siteIP = "10.88.0.1"

var addSiteIP = sync.OnceValue(func() error {
	lo := &netlink.Device{Name: "lo"}
	return netlink.AddrAdd(lo, &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(siteIP))})
})

// SiteIP returns an address of the test's own network namespace, which the far end of a line reaches.
func SiteIP(t testing.TB) string {
	t.Helper()
	kit.Check(t, kit.Isolated())
	kit.Check(t, addSiteIP())
	return siteIP
}

// SiteAddress returns SiteIP with a free port.
func SiteAddress(t testing.TB) string { return fmt.Sprintf("%s:%d", SiteIP(t), peers.FreePort(t)) }
