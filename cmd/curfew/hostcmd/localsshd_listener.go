// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// findListener returns the directory in /proc of the sshd that takes the connections to an address, and the family of
// its socket.
func findListener(at netip.AddrPort) (process string, isIPv6 bool, err error) {
	bound := []netip.Addr{at.Addr(), netip.IPv6Unspecified()} // in the order in which the kernel chooses
	if at.Addr().Is4() {
		bound = slices.Insert(bound, 1, netip.IPv4Unspecified())
	}

	for _, address := range bound {
		if socket := listeningAt(address, at.Port()); socket != "" {
			process = sshdWith(socket)
			isIPv6 = address.Is6()
			break
		}
	}
	if process == "" {
		return "", false, fmt.Errorf("no sshd of this host listens at %s", at)
	}
	return process, isIPv6, nil
}

// listeningAt returns the name of the socket that listens at exactly this address, or "".
func listeningAt(address netip.Addr, port uint16) string {
	const listening = "0A"

	file := "/proc/net/tcp"
	if address.Is6() {
		file += "6"
	}
	local := ""
	for word := range slices.Chunk(address.AsSlice(), 4) {
		local += fmt.Sprintf("%08X", binary.NativeEndian.Uint32(word))
	}
	local += fmt.Sprintf(":%04X", port)

	table, _ := os.ReadFile(file) // the host can lack IPv6
	for line := range strings.Lines(string(table)) {
		if fields := strings.Fields(line); len(fields) > 9 && fields[1] == local && fields[3] == listening {
			return "socket:[" + fields[9] + "]"
		}
	}
	return ""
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
