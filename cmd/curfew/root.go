// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
)

// defaultSocket is the default path of the agent's control socket.
const defaultSocket = defaultRun + "/control.sock"

// defaultRun is the default run directory of the agent.
const defaultRun = "/run/curfew"

// app is one run of the program. Its methods newXCmd return the commands.
type app struct {
	out, err io.Writer
	output   string          // "text" or "json"
	socket   string          // the agent's control socket
	agent    string          // administer this one over the network; empty: the one of socket
	remote   *control.Client // of agent
	absent   string          // the agent that was named, if another member stands in for it
	running  *cobra.Command  // nil until the command line is parsed
	verbose  bool            // the report of an order also has what needs no attention
	started  bool            // the command line was valid, and a command runs
}

// killLocal ends sessions on this host without the agent. It is nil if the platform does not support that: see kill_linux.go.
var killLocal func(localTarget, api.KillRequest) (api.KillResult, error)

// localTarget selects an agent of this host for kill --local.
type localTarget struct {
	run, instance string
	named         bool // run is not the default of the flag
}

func (a *app) newRootCmd() *cobra.Command {
	root := &cobra.Command{
		Use:   "curfew",
		Short: "Identity in front of any TCP service, and an end to every connection when its session ends",
		Long: `Curfew puts identity in front of any TCP service and ends every connection the moment
its session ends.

Exit codes: 0 done, 1 error, 2 wrong usage, 3 not everything could be killed or
verified, 4 the session has ended, 5 an upgrade needs a restart, 6 curfew explain
has found a refusal.`,
		Example: `  curfew login curfew.example.com
  curfew up
  curfew kill --subject alice --reason "laptop stolen"`,
		Version:           buildVersion().Version,
		SilenceErrors:     true, // report prints them
		SilenceUsage:      true,
		DisableAutoGenTag: true,
		Args:              noSubcommand,
		RunE:              func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	root.SetVersionTemplate("curfew {{.Version}}\n")
	flags := root.PersistentFlags()
	flags.StringVarP(&a.output, "output", "o", "text", "how to print: text or json")
	flags.StringVar(&a.socket, "socket", cmp.Or(os.Getenv("CURFEW_SOCKET"), defaultSocket), "the agent's control socket")
	a.addCommands(root)
	a.guard(root)
	a.addCompletions(root)
	return root
}

// addCommands adds all commands to root, in the groups that its help shows.
func (a *app) addCommands(root *cobra.Command) {
	kill := a.newKillCmd()
	remote := []*cobra.Command{a.newSessionsCmd(), kill, a.newLockCmd(), a.newUnlockCmd(), a.newLocksCmd(),
		a.newGrantCmd(), a.newRevokeCmd(), a.newGrantsCmd(),
		a.newConnectionsCmd(), a.newProcessesCmd(), a.newEventsCmd(), a.newTopCmd(), a.newAuditCmd(), a.newServicesCmd(),
		a.newExplainCmd(), a.newNodesCmd(), a.newConnectorsCmd(), a.newClusterCmd(), a.newDrainCmd(), a.newDrillCmd(),
		a.newClearStatementCmd()}
	for _, cmd := range remote {
		acceptGuesses(cmd)
		cmd.PersistentFlags().StringVar(&a.agent, "agent", "", "HOST[:PORT] of an agent to administer over the network, after curfew login")
		a.reachAgent(cmd)
		a.guardKill(cmd)
	}
	kill.MarkFlagsMutuallyExclusive("agent", "local")
	for _, group := range []struct {
		title    string
		commands []*cobra.Command
	}{
		{"Use services:", []*cobra.Command{a.newLoginCmd(), a.newExtendCmd(), a.newLogoutCmd(), a.newStatusCmd(), a.newUpCmd(),
			a.newDownCmd(), a.newConnectCmd(), a.newEnvCmd(), a.newSSHConfigCmd(), a.newSSHCertificateCmd(),
			a.newAddressesCmd()}},
		{"Administer an agent, on its host or over the network:", remote},
		{"On the host of an agent:", append(a.platformCmds(), a.newConfigCmd(), a.newStreamsCmd())},
	} {
		root.AddGroup(&cobra.Group{ID: group.title, Title: group.title})
		for _, cmd := range group.commands {
			cmd.GroupID = group.title
			root.AddCommand(cmd)
		}
	}
	root.AddCommand(a.newVersionCmd())
}

// guard makes every command check the common flags, and set a.started.
func (a *app) guard(cmd *cobra.Command) {
	if run := cmd.RunE; run != nil {
		cmd.RunE = func(c *cobra.Command, args []string) error {
			if a.output != "text" && a.output != "json" {
				return fmt.Errorf("--output %q: want text or json", a.output)
			}
			a.started = true
			return run(c, args)
		}
	}
	for _, sub := range cmd.Commands() {
		a.guard(sub)
	}
}

// noSubcommand refuses the arguments of a command with subcommands, because they are misspelt subcommands.
func noSubcommand(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	c.SuggestionsMinimumDistance = min(2, len(args[0])/2) // a short word resembles too many
	err := fmt.Errorf("%s has no command %q", c.CommandPath(), args[0])
	if near := c.SuggestionsFor(args[0]); len(near) > 0 {
		return hint(err, "did you mean: %s %s", c.CommandPath(), near[0])
	}
	return err
}

// client returns a client of the agent that is administered.
func (a *app) client() *control.Client {
	if a.remote != nil {
		return a.remote
	}
	return control.NewClient(a.socket)
}
