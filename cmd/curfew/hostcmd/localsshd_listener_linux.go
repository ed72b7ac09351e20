// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// findListener returns the directory in /proc of the sshd that takes the connections to an address, and the family of
// its socket.
func findListener(at netip.AddrPort) (process string, isIPv6 bool, err error) {
	bound := []netip.Addr{at.Addr(), netip.IPv6Unspecified()} // in the order in which the kernel chooses
	if at.Addr().Is4() {
		bound = slices.Insert(bound, 1, netip.IPv4Unspecified())
	}

	for _, address := range bound {
		socket, err := listeningAt(address, at.Port())
		if err != nil {
			return "", false, err
		}
		if socket != "" {
			process = sshdWith(socket)
			isIPv6 = address.Is6()
			break
		}
	}
	if process == "" {
		return "", false, fmt.Errorf("no sshd on this host is listening on %s", at)
	}
	return process, isIPv6, nil
}

// listeningAt returns the name of the socket that listens at exactly this address, or "".
func listeningAt(address netip.Addr, port uint16) (string, error) {
	family := uint8(unix.AF_INET)
	if address.Is6() {
		family = unix.AF_INET6
	}
	sockets, err := netlink.SocketDiagTCP(family)
	if err != nil {
		return "", fmt.Errorf("list this host's sockets: %w", err)
	}

	for _, s := range sockets {
		if s.State == netlink.TCP_LISTEN && s.ID.SourcePort == port && s.ID.Source.Equal(address.AsSlice()) {
			return fmt.Sprintf("socket:[%d]", s.INode), nil
		}
	}
	return "", nil
}

// sshdWith returns the directory in /proc of the sshd that has a socket open, or "".
func sshdWith(socket string) string {
	processes, _ := filepath.Glob("/proc/[0-9]*") // both patterns are valid
	for _, process := range processes {
		if _, trusted := programOf(process); !trusted {
			continue
		}

		links, _ := filepath.Glob(process + "/fd/*")
		for _, link := range links {
			if file, _ := os.Readlink(link); file == socket {
				return process
			}
		}
	}
	return ""
}
