// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// printWaysAround prints what the nodes know about other ways to the server. Nodes that agree share a line.
func printWaysAround(w io.Writer, e *api.Explanation) {
	nodes := map[string][]string{}
	for _, n := range e.Nodes {
		nodes[n.WayAround.Text] = append(nodes[n.WayAround.Text], n.Node)
	}

	fmt.Fprintln(w)
	for _, known := range slices.Sorted(maps.Keys(nodes)) {
		fmt.Fprintln(w, display.Clean("direct access on "+listing.FirstFew(nodes[known], ", ")+": "+known))
	}
}
