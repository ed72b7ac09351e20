// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"fmt"
	"net"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// A listener on 0.0.0.0 must not accept IPv6, because the operator's firewall may cover only IPv4.
func TestWildcardOfIPv4DoesNotAcceptIPv6(t *testing.T) {
	kit.Need(t, kit.IPv6)
	for addr, accepts := range map[string]map[string]bool{
		"0.0.0.0:0": {"127.0.0.1": true, "::1": false},
		"[::]:0":    {"127.0.0.1": true, "::1": true},
	} {
		l, err := listen(addr)
		if err != nil {
			t.Fatal(err)
		}
		defer l.close()
		for host, want := range accepts {
			c, err := net.Dial("tcp", net.JoinHostPort(host, fmt.Sprint(l.Addr().(*net.TCPAddr).Port)))
			if err == nil {
				_ = c.Close()
			}
			if (err == nil) != want {
				t.Errorf("listen: %s, connection to %s: %v, want success %v", addr, host, err, want)
			}
		}
	}
}
