// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

func (a *app) newDrillCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "drill",
		Short: "Prove that kills and deadlines close connections on every node",
		Long: `Prove that kills and deadlines close connections on every node. This is safe in
production because it doesn't affect any user or server.

Each node opens a stream for a throwaway session through its own relay and gate.
The session is then killed the same way as with curfew kill. A second session
runs until it reaches its deadline.

LAST BYTE is the time from the kill or deadline until the last byte arrived.
BYTES AFTER counts the bytes that were sent after the session ended and still
arrived. It must be 0.

Over the network, this requires the kill role.
See docs/guides/administrators.md.

The exit code is 0 if the drill passed on every node, and 3 otherwise.`,
		Example: `  sudo curfew drill
  curfew drill --agent curfew.example.com -o json | jq .verdict`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return a.drill(c.Context()) },
	}
}

func (a *app) drill(ctx context.Context) error {
	res, err := a.client().Drill(ctx)
	if errors.Is(err, context.Canceled) {
		return cli.Hint(err, "the agent will finish the drill; see the result with: curfew audit --action drill")
	}
	if api.ExceptVerdict(err) != nil {
		return err
	}

	if a.JSON() {
		err = a.PrintJSON(res)
	} else {
		err = a.printDrill(res)
	}

	return cmp.Or(a.ShowVerdict(killreport.Of(res.Verdict, a.drillWords(res))), err)
}

// drillWords counts only the nodes that the drill has tested.
func (a *app) drillWords(res api.DrillResult) killreport.VerdictText {
	inState := map[string]int{}
	for _, n := range res.Nodes {
		inState[n.State]++
	}

	where := cmp.Or(killreport.OnOnlyMember(res.OnlyMember), " on "+listing.Count(inState[api.DrillPassed], "node"))
	words := killreport.VerdictText{Doubt: "The drill FAILED", Repeat: a.repeat()}
	words.Done = "The drill passed" + where + " in " + display.Took(res.Took.Duration())
	if n := inState[api.DrillStopped]; n > 0 {
		words.After = "It didn't test " + listing.Count(n, "stopped node") + "."
	}
	return words
}

func (a *app) printDrill(res api.DrillResult) error {
	t := cli.NewTable(a.Out, "NODE", "RESULT", "KILL: LAST BYTE", "BYTES AFTER", "DEADLINE: LAST BYTE", "BYTES AFTER")
	labels := listing.NodeLabels(res.Nodes, func(n api.DrilledNode) (name, id string) { return n.Name, n.ID })
	for i, n := range res.Nodes {
		state := n.State
		switch state {
		case api.DrillFailed:
			state = "FAILED"
		case api.DrillOutdated:
			state = "too old"
		}
		t.Row(slices.Concat([]string{labels[i], state}, drillCells(n.Kill), drillCells(n.Deadline))...)
	}
	return t.Flush()
}

func drillCells(s *api.DrilledStream) []string {
	if s == nil || s.Error != "" {
		return []string{"", ""}
	}

	after := strconv.FormatUint(s.BytesAfterEnd, 10)
	if s.GateOpen {
		after += " (gate open)"
	}
	return []string{fmt.Sprintf("%.1f ms", s.LastByte.Duration().Seconds()*1000), after}
}
