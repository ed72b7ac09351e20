// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/text"
	"github.com/curfew-proxy/curfew/internal/listing"
)

func (a *app) newRevokeCmd() *cobra.Command {
	var req api.RevokeRequest
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "revoke GRANT",
		Short: "End a grant, and the connections that need it",
		Long: `End a grant by its ID, on all nodes. The connections that need it end, and their
statements are cancelled. The person's sessions, other connections and processes go on.
The holder may revoke a grant, and so may those who may give it or have the role kill.

The exit code is one of:
  0  every node that can serve has ended the grant, and nothing is left
  1  this node knows no such grant, or its time is over
  3  something may be left; a node did not answer; or the agent was not reached or has
     refused the command. You can repeat it.`,
		Example: `  curfew revoke 5x2xxwjfp2ba --reason done`,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) != 1 {
				return usage("name the ID of one grant, as curfew grants lists it")
			}
			if err := checkPositive(c, map[string]time.Duration{"wait": wait}); err != nil {
				return err
			}

			req.ID = args[0]
			req.Timeout = api.Seconds(wait)
			res, err := a.client().Revoke(c.Context(), req)
			if err != nil {
				return err
			}

			err = a.printRevoked(res)
			a.warnOfGrants(res.Remaining)
			return errors.Join(err, a.showVerdict(res.Result.Judged(api.KillRequest{})))
		},
	}

	cmd.Flags().StringVar(&req.Reason, "reason", "", "the reason, for the user and the audit trail")
	cmd.Flags().DurationVar(&wait, "wait", 0, waitHelp)
	return cmd
}

func (a *app) printRevoked(res api.RevokeResult) error {
	if a.json() {
		return a.printJSON(res)
	}
	if err := a.printKilledConnections(res.Result); err != nil {
		return err
	}

	g := res.Grant
	fmt.Fprintln(a.out, text.Clean(fmt.Sprintf("revoked %s of %s: %s; the sessions go on", g.Name, holderOf(g), res.Ended())))
	a.printStatements(res.Result, false)
	if len(res.SSHServices) > 0 {
		fmt.Fprintf(a.out, "processes: not ended; what the person has started through %s goes on\n",
			text.Clean(listing.FirstFew(res.SSHServices, ", ")))
	}
	return a.printKilledNodes(res.Result.Nodes)
}
