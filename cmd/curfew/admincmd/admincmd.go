// SPDX-License-Identifier: Apache-2.0

// Package admincmd implements the commands that administer an agent, either on its host or over the network.
package admincmd

import (
	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

// app is one run of the program. Its methods newXCmd return the commands.
type app struct {
	*cli.App
	remote  *control.Client // of App.Agent
	absent  string          // the agent that was named, if another member stands in for it
	verbose bool            // the report of an order also has what needs no attention
}

// Commands returns the commands of this group, for one run of the program.
func Commands(run *cli.App) []*cobra.Command {
	a := &app{App: run}
	kill := a.newKillCmd()
	connections := a.newConnectionsCmd()
	remote := []*cobra.Command{a.newSessionsCmd(), kill, a.newLockCmd(), a.newUnlockCmd(), a.newLocksCmd(),
		a.newGrantCmd(), a.newRevokeCmd(), a.newGrantsCmd(),
		connections, a.newProcessesCmd(), a.newEventsCmd(), a.newTopCmd(), a.newAuditCmd(), a.newServicesCmd(),
		a.newExplainCmd(), a.newNodesCmd(), a.newConnectorsCmd(), a.newClusterCmd(), a.newDrainCmd(), a.newDrillCmd(),
		a.newClearStatementCmd()}
	for _, cmd := range remote {
		acceptGuesses(cmd)
		cmd.PersistentFlags().StringVar(&a.Agent, "agent", "",
			"HOST[:PORT] of an agent to administer over the network, after curfew login; "+
				"on a host without an agent, defaults to $"+cli.AgentEnv+" or the only cluster you signed in to")
		guardSelectors(cmd)
		a.reachAgent(cmd)
		a.guardKill(cmd)
	}
	kill.MarkFlagsMutuallyExclusive("agent", "local")
	connections.MarkFlagsMutuallyExclusive("agent", "local")
	return remote
}
