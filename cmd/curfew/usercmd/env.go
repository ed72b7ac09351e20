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
		Short: "Print environment variables that point programs to a service",
		Long: `Print environment variables that point programs to a service: PGHOST and related
variables for PostgreSQL, MYSQL_HOST and MYSQL_TCP_PORT, REDIS_URL, or
MONGODB_URI, along with CURFEW_HOST and CURFEW_PORT. They refer to the local
port that curfew up opened. If curfew up isn't running, only the PostgreSQL
variables are available, and only for services that have their own address.

For PostgreSQL services with accounts, PGUSER is your first account and
PGDATABASE is postgres. To use another account or database, export those
variables first.

For Kubernetes, KUBECONFIG points to a file containing only this cluster. If
curfew env fails, your shell keeps its previous settings, so run your command
only if it succeeds, as in the examples below.

The output works in sh, bash, and zsh. For PowerShell, see
docs/guides/clients.md#local-ports.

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
