// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
)

// checkProcesses refuses the setting "processes" where the agent cannot see the processes of a login.
func (d *document) checkProcesses(c *Config, hooks Hooks) {
	tracked := false
	for i, s := range c.Services {
		key := fmt.Sprintf("services[%d]", i)
		if s.Processes == "" && s.SpareShared {
			d.wrongKey(key+".spare_shared", "without the setting processes, no kill ends a process",
				"add processes: end-on-kill, or delete this line")
		}
		if s.Processes == "" {
			continue
		}
		tracked = true

		switch {
		case s.Protocol != ProtocolSSH:
			d.wrongKey(key+".processes", "only what people start through SSH can be ended",
				"set protocol: ssh if the upstream is OpenSSH on this host, or delete this line")
		case s.Connectors != nil:
			d.wrongKey(key+".processes", "a connector cannot end processes",
				"delete this line, or run an agent on that host: see docs/guides/ssh.md")
		case c.Enforcement == EnforceUserspace:
			d.wrongKey(key+".processes", "the kernel marks the processes, so this does not work with enforcement: userspace",
				"set enforcement: kernel, or delete this line")
		case hooks.Warn != nil && !hooks.SkipFiles && isOtherHost(s.Upstream):
			d.warnOf(key+".upstream", "this is not an address of this host, so processes makes the agent refuse every connection",
				"name the sshd on this host, such as 127.0.0.1:22, or delete processes")
		}
	}

	// The name of the socket for processes is as long as SignerSocket.
	if tracked && len(filepath.Join(c.Run, SignerSocket)) > maxSocketPath {
		d.wrong("run", "the path is too long for the socket that the setting processes needs", "choose a shorter one")
	}
}

// isOtherHost reports whether a host:port has an IP address that no interface has. It does not look up names.
func isOtherHost(upstream string) bool {
	target, err := netip.ParseAddrPort(upstream)
	if err != nil {
		return false
	}
	ip := net.IP(target.Addr().AsSlice())
	if ip.IsLoopback() || ip.IsUnspecified() {
		return false
	}

	own, err := net.InterfaceAddrs()
	return err == nil && !slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}
