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
		Short: "Watch sessions, connections, nodes and events, and end sessions",
		Long: `Watch the agent in a live view: sessions with the time that is left, connections with
their rates, nodes, events and locks. Tab goes to the next page, / filters, and ? shows
all keys.

k ends the selected session, and can lock its user out. It first shows what would end,
and asks. u lifts the selected lock.`,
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
	cmd.Flags().BoolVar(&c.ReadOnly, "read-only", false, "leave out everything that changes something")
	cmd.Flags().BoolVar(&once, "once", false, "print one screen, and end")
	cmd.Flags().DurationVar(&c.Interval, "interval", 2*time.Second, "time between two updates")
	return cmd
}
