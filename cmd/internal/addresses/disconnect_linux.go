// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"fmt"
	"maps"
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

	for sources := range slices.Chunk(removedSources(before, next), filterSize) {
		filter := "dst " + strings.Join(sources, " or dst ") // the sockets of `curfew up`
		if err := sys.run("", sys.find("ss"), "--kill", "--tcp", "--numeric", filter); err != nil {
			return fmt.Errorf("end the redirected connections: %w", err)
		}
	}
	return nil
}

// removedSources returns the addresses or networks from which the connections of removed redirects seem to come.
func removedSources(before, next State) []string {
	if len(next.Installations) == 0 {
		return []string{sourceRange.String()} // also after an interrupted installation, which has stored no state
	}

	removed := before.sources()
	for kept := range next.sources() {
		delete(removed, kept)
	}
	return slices.Sorted(maps.Keys(removed))
}

func (s State) sources() map[string]bool {
	all := map[string]bool{}
	for _, in := range s.Installations {
		for _, r := range in.Redirects {
			for _, destination := range s.destinations(r) {
				all[sourceFor(in.UID, destination).String()] = true
			}
		}
	}
	return all
}
