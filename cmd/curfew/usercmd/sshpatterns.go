// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"cmp"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

func sshServices(list []client.Access) []client.Access {
	return slices.DeleteFunc(slices.Clone(list), func(s client.Access) bool { return s.Protocol != "ssh" })
}

func sshNames(list []client.Access) (names []string) {
	for _, s := range sshServices(list) {
		names = append(names, s.Name)
	}
	return names
}

// sshFamily returns the pattern for a service on all hosts of one domain: ssh.* for ssh.db1, and ssh.*.example.com for
// ssh.db1.example.com.
func sshFamily(name string) string {
	service, node := api.SplitService(name)
	_, domain, _ := strings.Cut(node, ".")
	return strings.TrimSuffix(service+".*."+domain, ".")
}

// sshFamilies returns the patterns of some services, or none without a cluster.
func sshFamilies(agent *client.Agent, names []string) (patterns []string) {
	if !agent.InCluster() {
		return nil
	}
	for _, name := range names {
		patterns = append(patterns, sshFamily(name))
	}
	slices.Sort(patterns)
	return slices.Compact(patterns)
}

// printSSHPatterns prints the blocks for hosts that join later. Their star stands for one label, so ssh.* leaves
// ssh.github.com alone. ssh gives the name to a shell, so it stands in quotes, and must have none itself.
func (a *app) printSSHPatterns(program string, agent *client.Agent, list []client.Access,
	withheld map[string]bool) error {
	patterns := sshFamilies(agent, sshNames(list))
	owners, err := agent.ClaimSSHNames(patterns)
	if err != nil {
		return err
	}
	host := "'%h'"
	if runtime.GOOS == "windows" { // there is no shell
		host = `"%h"`
	}
	connect := strings.TrimSuffix(proxyCommand(program, agent, "HOST"), "HOST") + host
	for _, family := range patterns {
		members := slices.DeleteFunc(sshServices(list), func(s client.Access) bool { return sshFamily(s.Name) != family })
		login := newSSHLogin(program, agent, "%h", members...)
		own := []string{family, family + "." + agent.Address.Label()}
		if owners[family] != agent.Address {
			own = own[1:]
		}
		own = slices.DeleteFunc(own, func(pattern string) bool { return withheld[pattern] })
		var matched []string // db.* covers the long name db.gateway, which has a Match block already
		if name, _, _ := strings.Cut(family, "."); slices.Contains(sshNames(list), name) {
			matched = []string{"!" + name + "." + agent.Address.Label()}
		}
		for _, pattern := range own {
			deeper := "!" + strings.Replace(pattern, "*", "*.*", 1)
			_, err = fmt.Fprintf(a.Out, "%sHost %s %s \"!*'*\"\n    ProxyCommand %s\n",
				login.patternBlock(append([]string{pattern, deeper}, matched...)...),
				pattern, deeper, display.Clean(connect))
			if hasDomain := !strings.HasSuffix(pattern, "*"); err == nil && hasDomain {
				_, err = fmt.Fprint(a.Out, anyCaseBlock(connect, withoutShellText(pattern, deeper)...))
			}
		}
	}
	return err
}

// sshTarget returns the value of --agent and the service for a host name that ssh has given to a ProxyCommand.
func (a *app) sshTarget(agentFlag, host string) (agent, service string, err error) {
	cfg, err := a.ClientConfig(cmp.Or(agentFlag, os.Getenv(cli.AgentEnv)))
	if err != nil {
		return "", "", err
	}
	target, service := client.SSHTarget(cfg.Home, cfg.Agent, host)
	if target == cfg.Agent {
		return agentFlag, service, nil
	}
	return target.String(), service, a.Running.Flags().Set("agent", target.String()) // for hints
}
