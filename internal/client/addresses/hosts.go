// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// hostsMark is the comment of each line that belongs to Curfew. With a mark on each line, no edit can make other lines
// look like a part of the block.
const hostsMark = "curfew addresses"

// hostsFile is the content of a hosts file: see hosts(5).
type hostsFile struct {
	own    map[string]netip.Addr  // the names in marked lines
	others map[string][]hostsLine // the names in all other lines, in lower case
	rest   string                 // the file without the marked lines
}

type hostsLine struct {
	number int
	ip     netip.Addr
}

func parseHosts(content string) hostsFile {
	h := hostsFile{own: map[string]netip.Addr{}, others: map[string][]hostsLine{}}
	var rest strings.Builder
	number := 0
	for line := range strings.Lines(content) {
		number++
		ip, names, marked := parseHostsLine(line)
		if marked {
			h.own[names[0]] = ip
			continue
		}

		rest.WriteString(line)
		for _, name := range names {
			h.others[name] = append(h.others[name], hostsLine{number, ip})
		}
	}

	h.rest = rest.String()
	return h
}

// parseHostsLine returns no names for a line that resolvers ignore.
func parseHostsLine(line string) (ip netip.Addr, names []string, marked bool) {
	entry, comment, _ := strings.Cut(strings.TrimPrefix(line, "\ufeff"), "#")
	fields := strings.Fields(entry)
	if len(fields) < 2 {
		return netip.Addr{}, nil, false
	}

	ip, err := netip.ParseAddr(fields[0])
	if err != nil {
		return netip.Addr{}, nil, false
	}

	for _, name := range fields[1:] {
		names = append(names, plainName(name))
	}
	return ip, names, ownRange.Contains(ip) && strings.TrimSpace(comment) == hostsMark
}

// plainName returns a name as known_as has it. Resolvers find a line for all spellings of its name.
func plainName(name string) string { return strings.TrimSuffix(strings.ToLower(name), ".") }

// with returns the file with exactly these names in its block. The block is first, so that the rest needs no change,
// however it ends.
func (h hostsFile) with(names map[string]netip.Addr) string {
	var block strings.Builder
	for _, name := range slices.Sorted(maps.Keys(names)) {
		fmt.Fprintf(&block, "%s %s # %s\n", names[name], name, hostsMark)
	}
	return block.String() + h.rest
}

func (h hostsFile) otherAddresses() map[netip.Addr]bool {
	used := map[netip.Addr]bool{}
	for _, lines := range h.others {
		for _, line := range lines {
			used[line.ip] = true
		}
	}
	return used
}
