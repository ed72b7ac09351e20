// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

func (a *app) newClearStatementCmd() *cobra.Command {
	var req api.ClearRequest
	cmd := &cobra.Command{
		Use:   "clear-statement CONNECTION...",
		Short: "Stop reporting a database statement that you checked on its server",
		Long: `Stop reporting a database statement that you checked on its server. CONNECTION
is the ID from the kill report. This doesn't stop the statement.

The audit log records your name and reason. Over the network, this requires the
kill role.

The exit code is 0 if all the statements were cleared, and 1 otherwise.`,
		Example: `  curfew clear-statement 4821930017 --reason "not in pg_stat_activity"`,
		Args:    cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if strings.TrimSpace(req.Reason) == "" {
				return cli.Usage("use --reason to say what you checked")
			}

			for _, arg := range args {
				id, err := strconv.ParseUint(arg, 10, 64)
				if err != nil {
					return cli.Usage("%q isn't a connection ID; use the one from the kill report", arg)
				}
				req.Connections = append(req.Connections, id)
			}
			return a.clearStatements(c.Context(), req)
		},
	}
	cmd.Flags().StringVar(&req.Reason, "reason", "", "what you checked, for the audit log (required)")
	return cmd
}

func (a *app) clearStatements(ctx context.Context, req api.ClearRequest) error {
	res, err := a.client().ClearStatements(ctx, req)
	if err != nil {
		return err
	}

	if a.JSON() {
		if err := a.PrintJSON(res); err != nil {
			return err
		}
	} else {
		for _, s := range res.Cleared {
			fmt.Fprintln(a.Out, "cleared:", display.Clean(killreport.NameStatement(s)))
		}
	}
	return notCleared(req, res)
}

// notCleared returns an error if a connection of the request is missing in the result.
func notCleared(req api.ClearRequest, res api.ClearResult) error {
	var missing []string
	for _, id := range req.Connections {
		if !slices.ContainsFunc(res.Cleared, func(s api.RunningStatement) bool { return s.Connection == id }) {
			missing = append(missing, strconv.FormatUint(id, 10))
		}
	}
	if len(missing) == 0 {
		return nil
	}

	err := fmt.Errorf("no statement found for connection %s", strings.Join(missing, ", "))
	if len(res.Silent) > 0 {
		return cli.Hint(fmt.Errorf("%w; unreachable or too old: %s", err, display.Clean(strings.Join(res.Silent, ", "))),
			"run the command again once every node responds; see: curfew nodes")
	}
	return cli.Hint(err, "it may have finished, so run the kill again; if its node is stopped, start the node first")
}
