// SPDX-License-Identifier: Apache-2.0

// Package usercmd implements the commands for signing in and using services.
package usercmd

import (
	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

// app is one run of the program. Its methods newXCmd return the commands.
type app struct{ *cli.App }

// Commands returns the commands of this group, for one run of the program.
func Commands(run *cli.App) []*cobra.Command {
	a := &app{App: run}
	a.AfterSignIn = a.refreshSSHFile

	return []*cobra.Command{a.newLoginCmd(), a.newExtendCmd(), a.newLogoutCmd(), a.newStatusCmd(), a.newUpCmd(),
		a.newDownCmd(), a.newConnectCmd(), a.newEnvCmd(), a.newSSHConfigCmd(), a.newSSHCertificateCmd(),
		a.newAddressesCmd()}
}

// agentFlag adds --agent to a command. Pass its value to UserAgent.
func agentFlag(cmd *cobra.Command, host *string) {
	cmd.Flags().StringVar(host, "agent", "", "agent to use (default: $"+cli.AgentEnv+
		", or the one you last signed in to)")
}
