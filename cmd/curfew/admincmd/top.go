// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/cmd/curfew/top"
)

// onceWidth is the width of a line of --once, in characters.
const onceWidth = 118

func (a *app) newTopCmd() *cobra.Command {
	var once bool
	c := top.Config{In: os.Stdin, Out: a.Out}
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Watch sessions, connections, nodes, and events, and terminate sessions",
		Long: `Watch the agent in a live view that shows sessions and their remaining time,
connections and their rates, nodes, events, and locks. Press Tab for the next
page, / to filter, and ? to see all keys.

Press k to terminate the selected session and optionally lock out its user.
You'll see what would be terminated and be asked to confirm first. Press u to
lift the selected lock.`,
		Example: `  curfew top
  curfew top --read-only --agent curfew.example.com
  curfew top --once | head -3`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if c.Interval < 100*time.Millisecond {
				return cli.Usage("--interval must be at least 100ms")
			}
			c.Agent = a.client()
			if once {
				return top.Print(cmd.Context(), c, onceWidth)
			}
			return top.Run(cmd.Context(), c)
		},
	}
	cmd.Flags().BoolVar(&c.ReadOnly, "read-only", false, "disable all actions that make changes")
	cmd.Flags().BoolVar(&once, "once", false, "print one screen and exit")
	cmd.Flags().DurationVar(&c.Interval, "interval", 2*time.Second, "time between updates")
	return cmd
}
