// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

func (a *app) newEnvCmd() *cobra.Command {
	var host string
	cmd := &cobra.Command{
		Use:   "env SERVICE",
		Short: "Print environment variables with which programs find a service",
		Long: `Print environment variables with which programs find a service: PGHOST and others for
PostgreSQL, MYSQL_HOST and MYSQL_TCP_PORT, or REDIS_URL; and CURFEW_HOST and CURFEW_PORT.
They have the local port of curfew up. If that does not run, there are only the variables
of PostgreSQL, for services with an address of their own.

For PostgreSQL with accounts, PGUSER is your first account, and PGDATABASE is postgres.
To choose another account or database, export these variables first.

For Kubernetes, KUBECONFIG names a file that has only this cluster. If curfew env fails,
your shell still has its earlier settings. So let the command depend on it, as below.

The text is for sh, bash and zsh. For PowerShell, see docs/guides/clients.md#local-ports.

The exit code is 4 if your session has ended.`,
		Example: `  vars=$(curfew env db) && eval "$vars" && psql
  vars=$(curfew env kube) && eval "$vars" && kubectl get pods
  curfew env db -o json | jq -r .PGPORT`,
		Args: oneService,
		RunE: func(c *cobra.Command, args []string) error {
			vars, err := a.variablesOf(c.Context(), host, args[0])
			if err != nil {
				return err
			}
			values := map[string]string{}
			for _, v := range vars {
				values[v.Name] = v.Value
				if !a.JSON() {
					fmt.Fprintf(a.Out, "export %s=%s\n", v.Name, shell.QuoteForSh(v.Value))
				}
			}
			if a.JSON() {
				return a.PrintJSON(values)
			}
			return nil
		},
	}
	agentFlag(cmd, &host)
	return cmd
}

// variablesOf returns the variables for a service. If the user may not use it, the agent learns of the attempt.
func (a *app) variablesOf(ctx context.Context, host, service string) (vars []client.Variable, err error) {
	access, err := a.accessTo(ctx, host, service)
	if err == nil {
		vars, err = access.Env()
	}
	if err == nil {
		a.warnOfPorts(localProblems(access)...)
		return vars, nil
	}

	if agent, agentErr := a.UserAgent(ctx, host); agentErr == nil {
		agent.ReportRefusal(ctx, service, err)
	}
	return nil, err
}
