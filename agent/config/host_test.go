// SPDX-License-Identifier: Apache-2.0

package config

import (
	"net"
	"net/netip"
	"strings"
	"testing"
)

// An agent does not start where another program listens; what it holds itself is free to it.
func TestTakenPortIsReported(t *testing.T) {
	tcp, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	udp, err := net.ListenPacket("udp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	taken, cluster := netip.MustParseAddrPort(tcp.Addr().String()), netip.MustParseAddrPort(udp.LocalAddr().String())
	text := minimal + "run: /run/x\nurl: https://a:1\nlisten: ['" + taken.String() + "', '127.0.0.1:0']\ncluster: {listen: '" + cluster.String() + "'}\n"
	path := write(t, "curfew.yaml", text, 0o644)
	for name, tc := range map[string]struct {
		held  []netip.AddrPort
		known bool
		want  []string
	}{
		"no agent": {nil, true, []string{"8:10: listen[0]: another program is listening on " +
			taken.String(), "9:19: cluster.listen: another program"}},
		"the agent itself":      {[]netip.AddrPort{taken, cluster}, true, nil},
		"by a wildcard":         {[]netip.AddrPort{netip.AddrPortFrom(netip.IPv4Unspecified(), taken.Port()), cluster}, true, nil},
		"an agent, but not it":  {[]netip.AddrPort{cluster}, true, []string{"listen[0]: another program"}},
		"an agent that is mute": {nil, false, nil},
	} {
		h := hooks
		h.Held = func(socket string) ([]netip.AddrPort, bool) {
			if socket != "/run/x/control.sock" {
				t.Errorf("asked at %s", socket)
			}
			return tc.held, tc.known
		}
		_, err := Load(path, h)
		if (err == nil) != (tc.want == nil) {
			t.Errorf("%s: %v", name, err)
		}
		for _, want := range tc.want {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v; want %s", name, err, want)
			}
		}
	}
}

func TestUserOfTheProxyProcess(t *testing.T) {
	for name, want := range map[string]string{
		"nobody": "", "12345": "", "root": `user: "root" is root`, "0": "user: this host has no user", "no-such-user": "useradd --system",
	} {
		if _, _, err := LookupUser(name); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
}
