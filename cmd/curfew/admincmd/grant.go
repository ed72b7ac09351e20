// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

func (a *app) newGrantCmd() *cobra.Command {
	var req api.GrantRequest
	var length time.Duration
	cmd := &cobra.Command{
		Use:   "grant USER NAME --reason TEXT",
		Short: "Give a user temporary access",
		Long: `Give a user a grant from the "grants" section of the configuration. The user
gets whatever access the rules allow with that grant. When the grant expires,
the connections that depend on it are closed.

USER is the subject or verified email address of someone who is signed in. It
can be your own if you're allowed to take the grant. To extend a grant without
dropping any connections, give it again.

The exit code is 0 if the grant was given, and 1 if it was refused.`,
		Example: `  curfew grant alice@example.com prod --for 1h --reason INC-42`,
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case len(args) != 2:
				return cli.Usage("specify a user and a grant, in that order")
			case strings.TrimSpace(req.Reason) == "":
				return cli.Usage("a grant requires --reason for the audit log")
			}
			if err := checkPositive(c, map[string]time.Duration{"for": length}); err != nil {
				return err
			}

			req.Who = args[0]
			req.Name = args[1]
			req.For = api.Seconds(length)
			res, err := a.client().Grant(c.Context(), req)
			if err != nil {
				return err
			}
			return a.printGranted(res)
		},
	}

	flags := cmd.Flags()
	flags.DurationVar(&length, "for", 0, "how long the grant lasts (default 1h, or its max if that's shorter)")
	flags.StringVar(&req.Reason, "reason", "", "the reason, for the audit log")
	flags.StringVar(&req.Issuer, "issuer", "", "the user's provider, if several providers have a user with that name")
	return cmd
}

func (a *app) printGranted(res api.GrantResult) error {
	g := res.Grant
	if len(res.Services) == 0 {
		a.Warnf("no rule refers to this grant, so it has no effect; a service's rule needs: %q in grants", g.Name)
	}
	a.warnOfGrants(res.Longer)
	if len(res.Unconfirmed) > 0 {
		a.Warnf("not stored on %s, so the grant may not work there yet", listing.FirstFew(res.Unconfirmed, ", "))
	}
	if a.JSON() {
		return a.PrintJSON(res)
	}

	end := cli.Limits{Deadline: g.Until, Left: g.Left.Duration()}
	fmt.Fprintln(a.Out, display.Clean(fmt.Sprintf("%s has the %s grant, which %s", killreport.Holder(g), g.Name, end)))
	if len(res.Services) > 0 {
		fmt.Fprintln(a.Out, "services whose rules use it:", display.Clean(listing.FirstFew(res.Services, ", ")))
	}

	_, err := fmt.Fprintln(a.Out, display.Clean(a.Aim("to revoke it early, run: "+res.Revoke.Command())))
	return err
}

func (a *app) newGrantsCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "grants",
		Short: "List active grants, oldest first",
		Long: `List active grants, oldest first. Without the view or kill role, you only see
your own grants and the ones you're allowed to give. Past grants are in the
audit log.`,
		Example: `  curfew grants
  curfew audit --action grant --since 30d`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			list, err := a.client().Grants(c.Context())
			if err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(list)
			}

			t := cli.NewTable(a.Out, "ID", "WHO", "GRANT", "ENDS", "BY", "REASON")
			for _, g := range list {
				t.Row(g.ID, killreport.Holder(g), g.Name, display.In(g.Left.Duration()), g.By, g.Reason)
			}
			return t.Flush()
		},
	}
}

// warnOfGrants names grants that a command has left in force.
func (a *app) warnOfGrants(list []api.Grant) {
	for _, warning := range killreport.GrantsLeft(list, nil) {
		a.Warnf("%s", a.Aim(warning))
	}
}
