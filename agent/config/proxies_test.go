// SPDX-License-Identifier: Apache-2.0

package config

import (
	"net/netip"
	"strings"
	"testing"
)

func TestTrustedProxies(t *testing.T) {
	c, err := parseText(minimal + "trusted_proxies: [10.0.0.5, 10.1.0.0/28, 'fe80::/64']")
	if err != nil {
		t.Fatal(err)
	}
	for addr, want := range map[string]bool{"10.0.0.5": true, "::ffff:10.0.0.5": true, "10.1.0.15": true,
		"fe80::1%eth0": true, "10.0.0.6": false, "10.1.0.16": false} {
		if c.TrustsProxy(netip.MustParseAddr(addr)) != want {
			t.Errorf("%s: want %v", addr, want)
		}
	}
}

func TestWrongTrustedProxies(t *testing.T) {
	for entry, want := range map[string]string{
		"lb.internal": "names aren't resolved", "10.0.0.5:443": "without a port", "10.0.0.0/33": "or a network",
		"10.0.0.5/24": "or 10.0.0.0/24 for the whole network", "::ffff:10.0.0.5": "as IPv4: 10.0.0.5",
	} {
		_, err := parseText(minimal + "trusted_proxies: ['" + entry + "']")
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "trusted_proxies[0]") {
			t.Errorf("%s: %v", entry, err)
		}
	}
}

func TestTrustInEverybodyGivesAWarning(t *testing.T) {
	var keys []string
	h := noFiles
	h.Warn = func(p *Problem) { keys = append(keys, p.Key) }
	const service = minimal + "    protocol: postgres\n"
	_, err := parse("f.yaml", "/", []byte(service+"trusted_proxies: [0.0.0.0/0, 10.0.0.0/8, '::/0']"), h)
	if err != nil || strings.Join(keys, " ") != "trusted_proxies[0] trusted_proxies[2]" {
		t.Errorf("warnings about %v, %v", keys, err)
	}
}
