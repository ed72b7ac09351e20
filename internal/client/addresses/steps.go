// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// ManualSteps returns what a user of macOS or Windows can try in place of Apply. Goos is as in runtime.GOOS. The steps
// cover only the names that can get a line in the hosts file.
func ManualSteps(goos string, p Plan) (string, error) {
	state, err := State{}.with(0, p, hostsFile{})
	if err != nil {
		return "", err
	}

	var b strings.Builder
	named := slices.DeleteFunc(slices.Clone(p.Redirects), func(r Redirect) bool { return !r.needsHostsLine() })
	if len(named) > 0 && goos == "darwin" {
		state.writeMacSteps(&b, named)
	} else if len(named) > 0 && goos == "windows" {
		state.writeWindowsSteps(&b, p.Agent, named)
	} else {
		named = nil
	}

	for _, r := range p.Redirects {
		if named == nil || !r.needsHostsLine() {
			fmt.Fprintf(&b, "No instructions are available for %s on this system.\n", r.KnownAs)
		}
	}
	return b.String(), nil
}

// ManualDestinations returns what programs connect to after ManualSteps, for the known_as of a service.
func ManualDestinations(knownAs []string) (list []netip.AddrPort) {
	for _, entry := range knownAs {
		address, err := servicename.ParseKnownAs(entry)
		if _, isIP := address.IP(); err == nil && !isIP {
			list = append(list, netip.AddrPortFrom(freeAddress(address.Host, nil), address.Port))
		}
	}
	return list
}

const untested = "These steps are UNTESTED on this system.\n"

func (s State) writeMacSteps(b *strings.Builder, named []Redirect) {
	b.WriteString(untested + "\n1. Add to /etc/hosts:\n\n" + hostsFile{}.with(s.Names))

	b.WriteString("\n2. Save as /etc/pf.anchors/curfew. Leave pf.conf alone, because system updates overwrite it.\n\n")
	for _, r := range named {
		d := s.destinations(r)[0]
		fmt.Fprintf(b, "rdr pass on lo0 inet proto tcp from any to %s port %d -> 127.0.0.1 port %d\n",
			d.Addr(), d.Port(), r.Port)
	}

	b.WriteString("\n3. Run as root, now and from a launchd job at each boot:\n\n")
	for _, name := range slices.Sorted(maps.Keys(s.Names)) {
		fmt.Fprintf(b, "ifconfig lo0 alias %s\n", s.Names[name])
	}
	b.WriteString("pfctl -a com.apple/curfew -f /etc/pf.anchors/curfew\npfctl -E\n\n")

	b.WriteString("4. Keep curfew up running. The rules point to its ports, which resume working after each sign-in.\n\n")
}

func (s State) writeWindowsSteps(b *strings.Builder, agent string, named []Redirect) {
	b.WriteString(untested + "\n1. As an administrator, add to C:\\Windows\\System32\\drivers\\etc\\hosts:\n\n" +
		hostsFile{}.with(s.Names))

	b.WriteString("\n2. Keep these commands running. If one stops, a server on this computer could respond in\n   " +
		"its place. Windows reserves port 445. The commands keep running when your session ends,\n   and resume " +
		"working after your next sign-in.\n\n")
	for _, r := range named {
		fmt.Fprintf(b, "curfew connect --keep-open --agent %s --listen %s %s\n",
			shell.Quote(agent), shell.Quote(s.destinations(r)[0].String()), shell.Quote(r.Service))
	}
	b.WriteString("\n")
}
