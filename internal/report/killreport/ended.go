// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// counts lists some amounts for a sentence. It leaves out each zero.
type counts []string

func (c *counts) add(n int, noun string) {
	if n > 0 {
		*c = append(*c, listing.Count(n, noun))
	}
}

func (c counts) String() string {
	switch len(c) {
	case 0:
		return "nothing"
	case 1, 2:
		return strings.Join(c, " and ")
	}
	return strings.Join(c[:len(c)-1], ", ") + ", and " + c[len(c)-1]
}

// describeEnded says what has ended on all nodes, and how fast.
func describeEnded(res api.KillResult, webRequests int, where string) (text string, endedAny bool) {
	connections := res.Totals()

	var ended counts
	ended.add(len(res.Sessions), "session")
	ended.add(connections.Destroyed+connections.Gone, "connection")
	ended.add(webRequests, "web request")
	ended.add(res.Statements().Cancelled, "statement")
	ended.add(res.AllProcesses().Ended, "process")

	if len(ended) == 0 {
		return "nothing to terminate" + where, false
	}
	return fmt.Sprintf("%s ended%s in %s", ended, where, display.Took(slowest(res))), true
}

// describeForecast says what the kill of a dry run would do.
func describeForecast(req api.KillRequest, res api.KillResult) string {
	var found counts
	found.add(len(res.Sessions), "session")
	if len(found) > 0 && len(res.Connections) > 0 { // other nodes are not asked for theirs
		found[0] += fmt.Sprintf(" with all connections (%d on this node)", len(res.Connections))
	} else {
		found.add(len(res.Connections), "connection")
	}
	found.add(res.Processes.Ended+res.Processes.Left, "process")

	text := "this would terminate " + found.String() + forPeople(res) + OnOnlyMember(res.OnlyMember)
	if n := res.Statements().MayRun; n > 0 {
		text += " and try to cancel " + listing.Count(n, "statement")
	}
	if req.Connection != 0 {
		text += "; the session would stay active"
	}
	return text
}

// where names the one node that has carried out an order, or counts them. It is empty without a cluster.
func where(res api.KillResult) string {
	if res.OnlyMember != "" {
		return OnOnlyMember(res.OnlyMember)
	}

	reported := slices.DeleteFunc(slices.Clone(res.Nodes), func(n api.KilledNode) bool {
		return n.State != api.KillAcknowledged && n.State != api.KillUnstored
	})

	switch len(reported) {
	case 0:
		return ""
	case 1:
		return " on " + reported[0].Name
	}
	return " on " + listing.Count(len(reported), "node")
}

// OnOnlyMember returns the end of a sentence for api.KillResult.OnlyMember. It is empty if the name is.
func OnOnlyMember(name string) string {
	if name == "" {
		return ""
	}
	return " on " + name + " (the only node)"
}

// slowest returns the longest time that any node has reported.
func slowest(res api.KillResult) time.Duration {
	took := res.Took
	for _, n := range res.Nodes {
		took = max(took, n.Acknowledged, n.Took)
	}
	return took.Duration()
}
