// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/internal/client"
)

func (a *app) newExtendCmd() *cobra.Command {
	var host string
	var f loginFlags
	cmd := &cobra.Command{
		Use:   "extend",
		Short: "Renew your session without closing its connections",
		Long: `Renew your session by signing in again with the same provider in your browser.
The new session gets its own time limit, and your connections stay open.

If your session has already ended, the exit code is 4; run curfew login instead.`,
		Example: `  curfew extend
  curfew extend -o json | jq .left_seconds`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			agent, err := a.UserAgent(c.Context(), host)
			if err != nil {
				return err
			}
			s, err := client.Extend(c.Context(), a.loginConfig(agent, f), f.device)
			if err != nil {
				return withExitCode(err)
			}
			err = a.printLogin(s)
			if s.DailyEnd {
				fmt.Fprintln(a.Err, "note:", client.DailyEndNote)
			}
			return err
		},
	}
	agentFlag(cmd, &host)
	f.addForPeople(cmd)
	return cmd
}
