// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"net/netip"
	"slices"
)

// TrustsProxy reports whether an address is in TrustedProxies.
func (c *Config) TrustsProxy(a netip.Addr) bool {
	return slices.ContainsFunc(c.TrustedProxies, func(p netip.Prefix) bool { return p.Contains(a.Unmap().WithZone("")) })
}

// decodeNetwork reads a network in CIDR notation, or a single address.
func decodeNetwork(text string, into *netip.Prefix) (hint string, ok bool) {
	p, err := netip.ParsePrefix(text)
	if a, notAddress := netip.ParseAddr(text); notAddress == nil && a.Zone() == "" {
		p, err = netip.PrefixFrom(a, a.BitLen()), nil
	}
	switch {
	case err != nil:
		return "for example, 10.0.0.5 or 10.0.0.0/28, without a port; host names aren't resolved", false
	case p.Addr().Is4In6():
		return fmt.Sprintf("write it as IPv4: %s", p.Addr().Unmap()), false
	case p != p.Masked():
		return fmt.Sprintf("use %s for one host, or %s for the whole network", p.Addr(), p.Masked()), false
	}
	*into = p
	return "", true
}

func (d *document) checkTrustedProxies(list []netip.Prefix) {
	for i, p := range list {
		if p.Bits() == 0 {
			d.warnOf(fmt.Sprintf("trusted_proxies[%d]", i),
				fmt.Sprintf("%s lets anyone who can reach this node claim any source address", p),
				"list only the load balancers' addresses")
		}
	}
}
