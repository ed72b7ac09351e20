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
		Use:   "revoke (PERSON NAME | ID)",
		Short: "End a grant, and the connections that need it",
		Long: `End all grants of one name that a person has, on all nodes. PERSON is a subject, user name
or email address. With an ID, only that grant ends: after an extension, access goes on.

The connections that need the grants end, and their statements are cancelled. The
person's sessions, other connections and processes go on.
The holder may revoke a grant, and so may those who may give it or have the role kill.

The exit code is one of:
  0  every node that can serve has ended the named grants, and nothing of them is left
  1  this node knows no such grant, or its time is over
  3  something may be left; a node did not answer; or the agent was not reached or has
     refused the command. You can repeat it.`,
		Example: `  curfew revoke alice@example.com prod --reason done
  curfew revoke 5x2xxwjfp2ba --reason "ticket closed"`,
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case len(args) == 2:
				req.Who = args[0]
				req.Name = args[1]
			case len(args) != 1:
				return cli.Usage("name a person and a grant, in this order; or the ID of one grant")
			case req.Issuer != "":
				return cli.Usage("--issuer needs a person and a grant's name")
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

	cmd.Flags().StringVar(&req.Reason, "reason", "", "the reason, for the user and the audit trail")
	cmd.Flags().StringVar(&req.Issuer, "issuer", "", "the person's provider, if several have somebody with that name")
	cmd.Flags().DurationVar(&wait, "wait", 0, waitHelp)
	a.addVerboseFlag(cmd)
	return cmd
}
