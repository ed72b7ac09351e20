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
		Use:   "grant PERSON NAME --reason TEXT",
		Short: "Give a person access for a time",
		Long: `Give a person a grant from the section "grants" of the configuration. It opens what the
rules allow with it. When its time is up, the connections that need it end.

PERSON is the subject or verified email address of somebody who is signed in. It can be
your own, if you may take the grant. To extend a grant, give it again: nothing is cut.

The exit code is 0 if the grant was given, and 1 if it was refused.`,
		Example: `  curfew grant alice@example.com prod --for 1h --reason INC-42`,
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case len(args) != 2:
				return cli.Usage("name a person and a grant, in this order")
			case strings.TrimSpace(req.Reason) == "":
				return cli.Usage("a grant needs --reason, for the audit trail")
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
	flags.DurationVar(&length, "for", 0, "how long the grant lasts (default 1h, or its max if that is less)")
	flags.StringVar(&req.Reason, "reason", "", "the reason, for the audit trail")
	flags.StringVar(&req.Issuer, "issuer", "", "the person's provider, if several have somebody with that name")
	return cmd
}

func (a *app) printGranted(res api.GrantResult) error {
	g := res.Grant
	if len(res.Services) == 0 {
		a.Warnf("no rule reads this grant, so it opens nothing; the rule of a service needs: %q in grants", g.Name)
	}
	a.warnOfGrants(res.Longer)
	if len(res.Unconfirmed) > 0 {
		a.Warnf("not stored on %s, so the grant may not work there yet", listing.FirstFew(res.Unconfirmed, ", "))
	}
	if a.JSON() {
		return a.PrintJSON(res)
	}

	end := cli.Limits{Deadline: g.Until, Left: g.Left.Duration()}
	fmt.Fprintln(a.Out, display.Clean(fmt.Sprintf("%s has the grant %s, which %s", killreport.Holder(g), g.Name, end)))
	if len(res.Services) > 0 {
		fmt.Fprintln(a.Out, "rules that read it:", display.Clean(listing.FirstFew(res.Services, ", ")))
	}

	_, err := fmt.Fprintln(a.Out, display.Clean(a.Aim("to end it earlier: "+res.Revoke.Command())))
	return err
}

func (a *app) newGrantsCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "grants",
		Short: "List the grants in force, oldest first",
		Long: `List the grants in force, oldest first. Without the role view or kill, you see your own,
and those that you may give. The audit trail has earlier ones.`,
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
