// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/client"
	"github.com/curfew-proxy/curfew/cmd/text"
	"github.com/curfew-proxy/curfew/internal/shell"
)

func (a *app) newSSHConfigCmd() *cobra.Command {
	var host string
	cmd := &cobra.Command{
		Use:   "ssh-config",
		Short: "Print the part of ~/.ssh/config for your SSH services",
		Long: `Print the part of ~/.ssh/config for the services that you may use with SSH (protocol: ssh
in the agent's configuration). Then ssh, scp, rsync, git and editors reach them by name.
At a terminal, they open the sign-in when your session has ended.

Each service gets its name, and a long name with that of its agent. In a cluster, a
pattern such as ssh.* also covers the hosts that join later. Run this again when accounts
change.

The exit code is 4 if your session has ended.`,
		Example: `  curfew ssh-config >> ~/.ssh/config
  curfew ssh-config -o json | jq -r '.[].host'`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			agent, err := a.userAgent(c.Context(), host)
			if err != nil {
				return err
			}
			if err := signedInNow(c.Context(), agent); err != nil {
				return err
			}
			list, err := a.access(c.Context(), agent)
			if err != nil {
				return err
			}
			return a.printSSHConfig(agent, list)
		},
	}
	agentFlag(cmd, &host)
	return cmd
}

// sshHost is a block of ~/.ssh/config.
type sshHost struct {
	Host         string `json:"host"` // the short name, unless another agent has it
	LongHost     string `json:"long_host"`
	ProxyCommand string `json:"proxy_command"`
	// Login is nil if the service has no accounts.
	Login *sshLogin `json:"login,omitempty"`

	shortCommand string // for Host
	inPattern    bool   // the Match block of a pattern covers both names
}

// blocks returns the text for ~/.ssh/config.
func (h sshHost) blocks() string {
	user := h.userLine()
	block := func(names, command string) string {
		return "Host " + names + "\n    ProxyCommand " + text.Clean(command) + "\n" + user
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
	return `Match originalhost "` + strings.Join(patterns, ",") + "\"\n    ProxyCommand " + text.Clean(command) + "\n"
}

// match returns the Match block for ~/.ssh/config, if the host needs its own.
func (h sshHost) match() string {
	if h.inPattern {
		return ""
	}
	return h.Login.block("originalhost", slices.Compact([]string{h.Host, h.LongHost})...)
}

func proxyCommand(agent *client.Agent, service string) string {
	return "curfew connect --agent " + shell.Quote(agent.Address.String()) + " --login --stdio " + shell.Quote(service)
}

// sshHosts returns the blocks for the SSH services of an agent. It warns of names that can lead to another agent.
func (a *app) sshHosts(agent *client.Agent, list []client.Access) ([]sshHost, error) {
	names := sshNames(list)
	owners, err := agent.ClaimSSHNames(append(sshFamilies(agent, names), names...))
	if err != nil {
		return nil, err
	}
	hosts := []sshHost{}
	for _, s := range sshServices(list) {
		name := s.Name
		h := sshHost{Host: name, LongHost: name + "." + agent.Address.Label(), ProxyCommand: proxyCommand(agent, name)}
		h.shortCommand, h.Login = h.ProxyCommand, newSSHLogin(agent, name, s)
		owner := owners[name]
		if strings.Contains(name, ".") {
			h.inPattern, h.Login = true, newSSHLogin(agent, h.LongHost, s)
			h.ProxyCommand = proxyCommand(agent, h.LongHost) // name can be the long name of another agent
			if owner == agent.Address {                      // the pattern of another agent would come first
				owner = cmp.Or(owners[sshFamily(name)], owner)
			}
		}
		if owner != agent.Address {
			h.Host = h.LongHost
			a.warnf("the name %s is taken by %s; for this agent, use: ssh %s", name, owner, h.LongHost)
		}
		hosts = append(hosts, h)
	}
	home, err := client.Home()
	unclaimed := slices.DeleteFunc(client.KnownAgents(home), func(other client.Address) bool {
		return other == agent.Address || slices.Contains(slices.Collect(maps.Values(owners)), other)
	})
	if len(unclaimed) > 0 && len(hosts) > 0 { // the output of an earlier release can be in any file
		a.warnf("you also use %s; if your SSH settings have the same names for it, use the long names, such as %s",
			unclaimed[0], hosts[0].LongHost)
	}
	return hosts, err
}

func (a *app) printSSHConfig(agent *client.Agent, list []client.Access) error {
	hosts, err := a.sshHosts(agent, list)
	if err != nil {
		return err
	}
	if a.json() {
		return a.printJSON(hosts)
	}
	if len(hosts) == 0 {
		return &api.Error{Code: api.CodeNotFound, Message: "you may use no SSH services",
			Hint: "the operator marks them with protocol: ssh in the agent's configuration"}
	}
	for _, h := range hosts {
		if _, err := fmt.Fprint(a.out, h.match(), h.blocks(), h.anyCase()); err != nil {
			return err
		}
	}
	return a.printSSHPatterns(agent, list)
}
