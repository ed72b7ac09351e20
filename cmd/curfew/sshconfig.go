// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"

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
			return a.printSSHConfig(agent.Address, list)
		},
	}
	agentFlag(cmd, &host)
	return cmd
}

// sshHost is a block of ~/.ssh/config.
type sshHost struct {
	Host         string `json:"host"`
	ProxyCommand string `json:"proxy_command"`
}

func (a *app) printSSHConfig(agent client.Address, list []client.Access) error {
	hosts := []sshHost{}
	for _, s := range list {
		if s.Protocol == "ssh" {
			hosts = append(hosts, sshHost{s.Name, "curfew connect --agent " + shell.Quote(agent.String()) + " --stdio " + s.Name})
		}
	}
	if a.json() {
		return a.printJSON(hosts)
	}
	if len(hosts) == 0 {
		return &api.Error{Code: api.CodeNotFound, Message: "you may use no SSH services",
			Hint: "the operator marks them with protocol: ssh in the agent's configuration"}
	}
	for _, h := range hosts {
		if _, err := fmt.Fprintf(a.out, "Host %s\n    ProxyCommand %s\n", text.Clean(h.Host), text.Clean(h.ProxyCommand)); err != nil {
			return err
		}
	}
	return nil
}
