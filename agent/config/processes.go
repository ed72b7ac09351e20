// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// TracksHere reports whether the agent tracks the service's processes on its own host.
func (s *Service) TracksHere() bool { return s.Processes != "" && s.Connectors == nil }

// TracksOnConnectors reports whether the agent asks connectors to track the service's processes on their hosts.
func (s *Service) TracksOnConnectors() bool { return s.Processes != "" && s.Connectors != nil }

// chooseProcesses turns on tracking for each sshd on this host or on a connector's own host, unless its service says
// otherwise. It leaves out the cases that checkProcesses refuses, because a default must not keep a file from loading.
func (d *document) chooseProcesses(c *Config) {
	canTrack := c.Enforcement == EnforceKernel && hasRoomForSockets(c.Run)

	for i := range c.Services {
		s := &c.Services[i]
		isOmitted := d.keys[fmt.Sprintf("services[%d].processes", i)] == nil
		if !isOmitted || s.Protocol != ProtocolSSH {
			continue
		}

		isOnConnector := s.Connectors != nil && servicename.IsLoopback(s.Upstream)
		if isOnConnector || s.Connectors == nil && canTrack && IsOnThisHost(s.Upstream) {
			s.Processes = EndOnKill
			s.ProcessesByDefault = true
		}
	}
}

// clearNever leaves the users of a valid configuration only one way to say that a service isn't tracked.
func (c *Config) clearNever() {
	for i := range c.Services {
		if s := &c.Services[i]; s.Processes == ProcessesNever {
			s.Processes = ""
		}
	}
}

// checkProcesses refuses the setting "processes" where the agent cannot see the processes of a login.
func (d *document) checkProcesses(c *Config, hooks Hooks) {
	tracked := false
	for i, s := range c.Services {
		key := fmt.Sprintf("services[%d]", i)
		isOff := s.Processes == "" || s.Processes == ProcessesNever
		if isOff && s.SpareShared {
			d.wrongKey(key+".spare_shared", "kills don't affect this service's processes, so there's nothing to spare",
				"set processes: end-on-kill, or delete this line")
		}
		if isOff {
			continue
		}
		tracked = tracked || s.Connectors == nil

		switch {
		case s.Protocol != ProtocolSSH:
			d.wrongKey(key+".processes", "only processes that users start over SSH can be killed",
				"set protocol: ssh if the upstream is OpenSSH on this host, or delete this line")
		case s.Connectors != nil && dialout.Network(s.Upstream) != "tcp":
			d.wrongKey(key+".processes", "processes can't be tracked through a Unix socket",
				"use sshd's TCP port, such as 127.0.0.1:22, or delete this line")
		case s.Connectors != nil:
		case c.Enforcement == EnforceUserspace:
			d.wrongKey(key+".processes", "processes are tagged in the kernel, so this doesn't work with "+
				"enforcement: userspace",
				"set enforcement: kernel, or delete this line")
		case hooks.Warn != nil && !hooks.SkipFiles && isOtherHost(s.Upstream):
			d.warnOf(key+".upstream", "this address doesn't belong to this host, "+
				"so the processes setting makes the agent refuse every connection",
				"use this host's sshd, such as 127.0.0.1:22, or delete processes")
		}
	}

	if tracked && !hasRoomForSockets(c.Run) {
		d.wrong("run", "the path is too long for the socket that the processes setting requires", "choose a shorter one")
	}
}

// hasRoomForSockets reports whether the socket for processes fits into a directory. Its name is as long as SignerSocket.
func hasRoomForSockets(run string) bool {
	return len(filepath.Join(run, SignerSocket)) <= maxSocketPath
}

// IsOnThisHost reports whether a host:port has this host's name, or one of its addresses. It doesn't look up names.
func IsOnThisHost(upstream string) bool {
	host, _, _ := net.SplitHostPort(upstream) // empty after an error
	name, err := os.Hostname()
	if servicename.IsLoopback(upstream) || err == nil && strings.EqualFold(host, name) {
		return true
	}

	ip := net.ParseIP(host)
	return ip != nil && (ip.IsUnspecified() || isOwnAddress(ip))
}

func isOwnAddress(ip net.IP) bool {
	own, _ := net.InterfaceAddrs() // empty after an error
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}

// isOtherHost reports whether a host:port has an IP address that no interface has. It does not look up names.
func isOtherHost(upstream string) bool {
	_, err := netip.ParseAddrPort(upstream)
	return err == nil && !IsOnThisHost(upstream)
}
