// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"net"
	"os"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestAHostThatHasLostItsAddressSaysSo(t *testing.T) {
	t.Parallel()
	hosts := harness.NewNetwork(t, 1)
	host := hosts.Hosts[0]
	old := hosts.Addr(0)
	config := harness.Config{Host: host, Gateway: "0.0.0.0:8443", URL: "https://" + old + ":8443",
		Services: "  - {name: echo, upstream: '127.0.0.1:7', allow: true}\n",
		Extra:    "cluster: {listen: 0.0.0.0:7946, advertise: " + old + ":7946}"}
	a := harness.Start(t, config)
	status := func() string { return a.Curfew(t, "status").Stdout }
	if text := status(); strings.Contains(text, "no longer has") {
		t.Fatal(text)
	}

	a.Stop(t)
	now := hosts.Addr(20)
	kit.Check(t, host.Do(func() error { return replaceAddress(old, now) }))
	a.Run(t)
	if text := status(); !strings.Contains(text, "no longer has the address "+old) || !strings.Contains(text, now) {
		t.Errorf("with a new address:\n%s", text)
	}

	a.Stop(t)
	config.Extra = "cluster: {listen: 0.0.0.0:7946, advertise: " + hosts.Addr(30) + ":7946}"
	a.Configure(t, config)
	a.Run(t)
	if text := status(); strings.Contains(text, "no longer has") {
		t.Errorf("behind NAT:\n%s", text)
	}
}

// replaceAddress does what DHCP does after a reboot.
func replaceAddress(old, now string) error {
	all, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	if err != nil {
		return err
	}

	for _, address := range all {
		if address.IP.String() != old {
			continue
		}

		link := &netlink.Device{Index: address.LinkIndex}
		if err := netlink.AddrDel(link, &address); err != nil {
			return err
		}
		return netlink.AddrAdd(link, &netlink.Addr{IPNet: &net.IPNet{IP: net.ParseIP(now).To4(), Mask: address.Mask}})
	}
	return os.ErrNotExist
}
