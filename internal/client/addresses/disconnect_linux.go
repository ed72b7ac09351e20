// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// filterSize is how many addresses one call of ss gets. The kernel limits the size of its filter.
const filterSize = 256

// disconnect resets the connections of the redirects that a change has removed. They would hang without their rules,
// or send their next bytes into the real network. The nftables table must still exist, to translate the resets.
func (sys System) disconnect(before, next State) error {
	if sys.find("ss") == "" { // a removal must work all the same
		return nil
	}

	for filters := range slices.Chunk(removedSockets(before, next), filterSize) {
		filter := strings.Join(filters, " or ")
		if err := sys.run("", sys.find("ss"), "--kill", "--tcp", "--numeric", filter); err != nil {
			return fmt.Errorf("close the redirected connections: %w", err)
		}
	}
	return nil
}

// removedSockets returns filters of ss for the sockets that `curfew up` has accepted through removed redirects.
func removedSockets(before, next State) []string {
	if len(next.Installations) == 0 {
		return []string{"dst " + sourceRange.String()} // also after an interrupted installation, which has no state
	}

	removed := before.socketFilters()
	for kept := range next.socketFilters() {
		delete(removed, kept)
	}
	return slices.Sorted(maps.Values(removed))
}

// userDestination identifies a redirect. Its connections go on if only its local port changes.
type userDestination struct {
	uid         uint32
	destination netip.AddrPort
}

func (s State) socketFilters() map[userDestination]string {
	filters := map[userDestination]string{}
	for _, in := range s.Installations {
		for _, r := range in.Redirects {
			for _, d := range s.destinations(r) {
				filters[userDestination{in.UID, d}] = fmt.Sprintf("( dst %s and sport = :%d )", sourceFor(d), r.Port)
			}
		}
	}
	return filters
}
