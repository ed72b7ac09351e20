// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// StopWarning says which nodes will suspend their strict services if this node stops, and how to prevent that. It
// assumes that draining nodes are about to stop too. It returns nil if no service would be suspended, or for a nil Node.
func (n *Node) StopWarning(isDraining func(roster.ID) bool) *api.Problem {
	if n == nil {
		return nil
	}

	var staying, draining, absent []roster.Member
	others := n.members.Others()
	for _, m := range others {
		switch {
		case !m.MayAnswer() || n.standing.RecordOf(m.ID).Stopped:
			absent = append(absent, m)
		case isDraining(m.ID):
			draining = append(draining, m)
		default:
			staying = append(staying, m)
		}
	}

	total := len(others) + 1
	running := total - len(absent)
	if !quorum.IsShort(len(staying), total) || quorum.IsShort(running, total) {
		return nil // the majority stays, or is already lost
	}

	// If this stop is enough to lose the majority, the draining nodes are among those that suffer.
	if quorum.IsShort(running-1, total) {
		staying = append(staying, draining...)
		draining = nil
	}
	affected := slices.DeleteFunc(slices.Clone(staying), func(m roster.Member) bool {
		return !n.standing.RecordOf(m.ID).HasStrict
	})
	if len(affected) == 0 {
		return nil
	}

	when := "once this node stops"
	var remedies []string
	if len(absent) > 0 {
		remedies = append(remedies, "start or remove "+namesOf(absent))
	}
	if len(draining) > 0 {
		when = "once this node and " + namesOf(draining) + " (draining) stop"
		remedies = append(remedies, "bring "+namesOf(draining)+" back into service")
	}
	return &api.Problem{
		About: "cluster",
		Text: fmt.Sprintf("%s, only %d of %d nodes will be running, which isn't a majority, so strict services will "+
			"stop on %s", when, len(staying), total, namesOf(affected)),
		Hint: "to keep them serving, first " + strings.Join(remedies, ", and "),
	}
}

func namesOf(members []roster.Member) string {
	var names []string
	for _, m := range members {
		names = append(names, m.Name)
	}
	return listing.FirstFew(names, ", ")
}
