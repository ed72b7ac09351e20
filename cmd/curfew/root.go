// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/admincmd"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/cmd/curfew/hostcmd"
	"github.com/curfew-proxy/curfew/cmd/curfew/usercmd"
)

// app is one run of the program.
type app struct {
	*cli.App
	started bool // the command line was valid, and a command runs
}

func (a *app) newRootCmd() *cobra.Command {
	root := &cobra.Command{
		Use:   "curfew",
		Short: "Put identity in front of any TCP service, and close connections when their session ends",
		Long: `Curfew puts identity in front of any TCP service and closes every connection the
moment its session ends.

Paths that start with docs/ refer to the manual, which the packages install in
/usr/share/doc/curfew.

The exit code is one of:
  0  success
  1  error
  2  incorrect usage
  3  not everything could be killed or verified
  4  the session has ended
  5  an upgrade requires a restart
  6  curfew explain found that access is refused`,
		Example: `  curfew login curfew.example.com
  curfew up
  curfew kill --subject alice --reason "laptop stolen"`,
		Version:           buildVersion().Version,
		SilenceErrors:     true, // Report prints them
		SilenceUsage:      true,
		DisableAutoGenTag: true,
		Args:              cli.NoSubcommand,
		RunE:              func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	root.SetVersionTemplate("curfew {{.Version}}\n")
	flags := root.PersistentFlags()
	flags.StringVarP(&a.Output, "output", "o", "text", "the output format: text or json")
	flags.StringVar(&a.Socket, "socket", cmp.Or(os.Getenv("CURFEW_SOCKET"), cli.DefaultSocket), "the agent's control socket")
	setUsage(root)
	a.addCommands(root)
	a.guard(root)
	a.addCompletions(root)
	return root
}

// addCommands adds all commands to root, in the groups that its help shows.
func (a *app) addCommands(root *cobra.Command) {
	for _, group := range []struct {
		title    string
		commands []*cobra.Command
	}{
		{"Use services:", usercmd.Commands(a.App)},
		{"Administer an agent, on its host or over the network:", admincmd.Commands(a.App)},
		{"On an agent's host:", hostcmd.Commands(a.App)},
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
			if a.Output != "text" && a.Output != "json" {
				return fmt.Errorf("--output %q: expected text or json", a.Output)
			}
			a.started = true
			return run(c, args)
		}
	}
	for _, sub := range cmd.Commands() {
		a.guard(sub)
	}
}
