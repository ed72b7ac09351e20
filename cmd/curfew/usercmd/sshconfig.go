// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

func (a *app) newSSHConfigCmd() *cobra.Command {
	var host string
	var install, remove, dryRun bool
	cmd := &cobra.Command{
		Use:   "ssh-config",
		Short: "Set up ssh for your SSH services, or print the settings",
		Long: `Set up ssh for the SSH services you have access to (those with protocol: ssh in
the agent's configuration), so that ssh, scp, rsync, git, and editors can reach
them by name. In a terminal, they start a sign-in if your session has ended.

--install writes the settings to a file in ~/.ssh/curfew and adds one Include
line at the top of ~/.ssh/config. Run it once per agent. Each sign-in adds new
services to that file, but skips names that you already use for other hosts;
--install takes over those names as well. --remove undoes the installation for
all agents, or only for the one in --agent. Without either flag, the command
just prints the settings.

The exit code is 1 if ~/.ssh/config is read-only and you need to edit it
yourself. It's 4 if your session has ended. See docs/guides/clients.md.`,
		Example: `  curfew ssh-config --install
  curfew ssh-config --remove --dry-run
  curfew ssh-config -o json | jq -r '.[].host'`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if remove {
				return a.removeSSHConfig(host, dryRun)
			}
			if dryRun && !install {
				return cli.Usage("--dry-run requires --install or --remove")
			}

			agent, err := a.UserAgent(c.Context(), host)
			if err != nil {
				return err
			}
			if err := signedInNow(c.Context(), agent); err != nil {
				return err
			}
			if install {
				return a.installSSHConfig(c.Context(), agent, dryRun)
			}
			list, err := sshAccess(c.Context(), agent)
			if err != nil {
				return err
			}
			return a.printSSHConfig(agent, list)
		},
	}
	agentFlag(cmd, &host)
	cmd.Flags().BoolVar(&install, "install", false, "write the settings to a file that ~/.ssh/config includes")
	cmd.Flags().BoolVar(&remove, "remove", false, "undo --install")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "with --install or --remove: only show which files would change")
	cmd.MarkFlagsMutuallyExclusive("install", "remove")
	return cmd
}

// programOnPath is the first word of the printed commands. It suits each computer that the text is copied to.
const programOnPath = "curfew"

var errNoSSHServices = &api.Error{Code: api.CodeNotFound, Message: "you don't have access to any SSH services",
	Hint: "your administrator marks them with protocol: ssh in the agent's configuration"}

// sshHost is a block of ~/.ssh/config.
type sshHost struct {
	Host         string `json:"host"` // the short name, unless another agent has it
	LongHost     string `json:"long_host"`
	ProxyCommand string `json:"proxy_command"`
	// Login is nil if the service has no accounts.
	Login *sshLogin `json:"login,omitempty"`

	login        *sshLogin // also without accounts
	shortCommand string    // for Host
	inPattern    bool      // the Match block of a pattern covers both names
}

// blocks returns the text for ~/.ssh/config.
func (h sshHost) blocks() string {
	user := h.userLine()
	block := func(names, command string) string {
		return "Host " + names + "\n    ProxyCommand " + display.Clean(command) + "\n" + user
	}
	switch {
	case h.Host == h.LongHost:
		return block(h.LongHost, h.ProxyCommand)
	case h.shortCommand == h.ProxyCommand:
		return block(h.Host+" "+h.LongHost, h.ProxyCommand)
	}
	return block(h.Host, h.shortCommand) + block(h.LongHost, h.ProxyCommand)
}

// userLine returns the default user of a host in a pattern, or "". The hosts of a pattern can have different ones.
func (h sshHost) userLine() string {
	if !h.inPattern || h.Login == nil || h.Login.User == "" {
		return ""
	}
	return `    User "` + h.Login.User + "\"\n"
}

// anyCase returns the block for LongHost with capitals, unless that of its pattern is enough.
func (h sshHost) anyCase() string {
	if h.inPattern && h.userLine() == "" {
		return ""
	}
	return anyCaseBlock(h.ProxyCommand, h.LongHost) + h.userLine()
}

// anyCaseBlock repeats a Host block for names with capitals. ssh compares Host exactly, and Match in any case.
func anyCaseBlock(command string, patterns ...string) string {
	return `Match originalhost "` + strings.Join(patterns, ",") + "\"\n    ProxyCommand " + display.Clean(command) + "\n"
}

// match returns the Match block for ~/.ssh/config, if the host needs its own.
func (h sshHost) match() string {
	if h.inPattern {
		return ""
	}
	return h.login.block("originalhost", slices.Compact([]string{h.Host, h.LongHost})...)
}

func proxyCommand(program string, agent *client.Agent, service string) string {
	return program + " connect --agent " + shell.Quote(agent.Address.String()) + " --login --stdio " + shell.Quote(service)
}

// sshHosts returns the blocks for the SSH services of an agent. It warns of names that can lead to another agent.
func (a *app) sshHosts(program string, agent *client.Agent, list []client.Access,
	withheld map[string]bool) ([]sshHost, error) {
	names := sshNames(list)
	owners, err := agent.ClaimSSHNames(append(sshFamilies(agent, names), names...))
	if err != nil {
		return nil, err
	}
	hosts := []sshHost{}
	for _, s := range sshServices(list) {
		name := s.Name
		h := sshHost{Host: name, LongHost: name + "." + agent.Address.Label()}
		h.ProxyCommand = proxyCommand(program, agent, name)
		h.shortCommand = h.ProxyCommand
		h.login = newSSHLogin(program, agent, name, s)
		owner := owners[name]
		if strings.Contains(name, ".") {
			h.inPattern = true
			h.login = newSSHLogin(program, agent, h.LongHost, s)
			h.ProxyCommand = proxyCommand(program, agent, h.LongHost) // name can be the long name of another agent
			if owner == agent.Address {                               // the pattern of another agent would come first
				owner = cmp.Or(owners[sshFamily(name)], owner)
			}
		}
		if h.login.hasAccounts() {
			h.Login = h.login
		}
		if owner != agent.Address {
			h.Host = h.LongHost
			a.Warnf("the name %s is taken by %s; for this agent, use: ssh %s", name, owner, h.LongHost)
		}
		if withheld[name] {
			h.Host = h.LongHost
		}
		if family := sshFamily(name); withheld[family] || withheld[family+"."+agent.Address.Label()] {
			h.inPattern = false
		}
		hosts = append(hosts, h)
	}
	home, err := client.Home()
	unclaimed := slices.DeleteFunc(client.KnownAgents(home), func(other client.Address) bool {
		return other == agent.Address || slices.Contains(slices.Collect(maps.Values(owners)), other)
	})
	if len(unclaimed) > 0 && len(hosts) > 0 { // the output of an earlier release can be in any file
		a.Warnf("you also use %s; if your SSH settings use the same names for that agent, use the long names, such as %s",
			unclaimed[0], hosts[0].LongHost)
	}
	return hosts, err
}

func (a *app) printSSHConfig(agent *client.Agent, list []client.Access) error {
	hosts, err := a.sshHosts(programOnPath, agent, list, nil)
	if err != nil {
		return err
	}
	if a.JSON() {
		return a.PrintJSON(hosts)
	}
	if len(hosts) == 0 {
		return errNoSSHServices
	}
	return a.printSSHBlocks(programOnPath, agent, list, hosts, nil)
}

// printSSHBlocks prints the settings. Program is the first word of their commands, in the form that ssh needs.
func (a *app) printSSHBlocks(program string, agent *client.Agent, list []client.Access, hosts []sshHost,
	withheld map[string]bool) error {
	for _, h := range hosts {
		if _, err := fmt.Fprint(a.Out, h.match(), h.blocks(), h.anyCase()); err != nil {
			return err
		}
	}
	return a.printSSHPatterns(program, agent, list, withheld)
}
