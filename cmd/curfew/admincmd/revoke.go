// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"cmp"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
)

func (a *app) newRevokeCmd() *cobra.Command {
	var req api.RevokeRequest
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "revoke (USER NAME | ID)",
		Short: "Revoke a grant and close the connections that depend on it",
		Long: `Revoke all of a user's grants with the given name, on all nodes. USER is a
subject, username, or email address. With an ID, only that grant is revoked, so
access continues if the grant was extended.

Connections that depend on the grants are closed, and their statements are
canceled. The user's sessions, other connections, and processes aren't affected.
A grant can be revoked by its holder, by anyone who is allowed to give it, or by
anyone with the kill role.

The exit code is one of:
  0  every node that can serve users revoked the grants, and nothing is left
  1  this node has no such grant, or it already expired
  3  something may be left, a node didn't respond, or the agent was unreachable
     or refused the command; you can run the command again`,
		Example: `  curfew revoke alice@example.com prod --reason done
  curfew revoke 5x2xxwjfp2ba --reason "ticket closed"`,
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case len(args) == 2:
				req.Who = args[0]
				req.Name = args[1]
			case len(args) != 1:
				return cli.Usage("specify a user and a grant, in that order, or a single grant ID")
			case req.Issuer != "":
				return cli.Usage("--issuer requires a user and a grant name")
			default:
				req.ID = args[0]
			}
			if err := checkPositive(c, map[string]time.Duration{"wait": wait}); err != nil {
				return err
			}

			req.Timeout = api.Seconds(wait)
			res, err := a.client().Revoke(c.Context(), req)
			if err = api.ExceptVerdict(err); err != nil {
				return err
			}

			if a.JSON() {
				err = a.PrintJSON(res)
			} else {
				err = a.printEnded(res.Result)
			}
			return cmp.Or(a.ShowVerdict(killreport.OfRevocation(res, a.repeat())), err)
		},
	}

	cmd.Flags().StringVar(&req.Reason, "reason", "", "the reason, for the user and the audit log")
	cmd.Flags().StringVar(&req.Issuer, "issuer", "", "the user's provider, if several providers have a user with that name")
	cmd.Flags().DurationVar(&wait, "wait", 0, waitHelp)
	a.addVerboseFlag(cmd)
	return cmd
}
