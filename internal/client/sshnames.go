// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// sshNamesFile maps the names in the output of `curfew ssh-config` to their agents.
const sshNamesFile = "ssh-names.json"

// ClaimSSHNames gives this agent those of the names that no other known agent has, for good: ssh takes the first block
// that matches a name. It always gives it their long names, which end with its Label. It returns the agent of each name
// that was ever claimed.
func (a *Agent) ClaimSSHNames(names []string) (map[string]Address, error) {
	home := &Store{home: a.Store.home, dir: a.Store.home}
	defer awaitLock(home.Path("ssh-names.lock"))()
	var stored map[string]Address
	if err := home.readJSON(sshNamesFile, &stored); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	owners := map[string]Address{}
	for _, name := range names {
		owners[name] = a.Address
	}
	known := KnownAgents(home.dir)
	claimed := earlierSSHNames()
	maps.Copy(claimed, stored)
	for name, owner := range claimed {
		if slices.Contains(known, owner) {
			owners[name] = owner
		}
	}
	for _, name := range names {
		owners[name+"."+a.Address.Label()] = a.Address
	}
	if a.noClaims {
		return owners, nil
	}
	return owners, home.writeJSON(sshNamesFile, owners)
}

// WithoutClaims returns a copy of a for a dry run: its ClaimSSHNames stores nothing.
func (a *Agent) WithoutClaims() *Agent {
	b := a.clone(a.cert)
	b.noClaims = true
	return b
}

// WithPlainNames adds ssh before ssh.gw, if the plain name means that service. The catalog has only the second name
// as soon as another node has an ssh, but the user's scripts keep the first.
func (a *Agent) WithPlainNames(list []Access) (both []Access) {
	v := a.Store.loadCluster()
	for _, s := range list {
		plain, node := api.SplitService(s.Name)
		if node != "" && v.leadsOnlyTo(s.Name, plain, a.Named()) {
			alias := s
			alias.Name = plain
			both = append(both, alias)
		}
		both = append(both, s)
	}
	return both
}

// SSHTarget returns the agent and the service for a host name that ssh has given to the ProxyCommand of an agent.
//
// That can be another agent: a pattern such as bastion.*.example.com also matches the long names of agents that the
// user adds later, and ssh takes the first block that matches.
func SSHTarget(home string, agent Address, host string) (Address, string) {
	host = strings.ToLower(host) // OpenSSH does that itself, but other programs read its settings, too

	var owners map[string]Address
	_ = (&Store{home: home, dir: home}).readJSON(sshNamesFile, &owners) // without the file, there are none
	_, listed := OpenStore(home, agent).loadCluster().find(host, agent)
	target, service := agent, host
	for _, candidate := range KnownAgents(home) {
		name, ok := strings.CutSuffix(host, "."+candidate.Label())
		switch onNode := strings.Contains(name, "."); {
		case !ok || candidate == agent && !onNode:
		case candidate != agent && owners[host] == candidate:
			return candidate, name
		case listed || len(name) > len(service): // the longest label wins
		case !onNode || candidate == agent || OpenStore(home, candidate).loadCluster().Cluster != "":
			target, service = candidate, name
		}
	}
	return target, service
}

var earlierSSHBlock = lazy.Regexp(`(?m)^Host (\S+)\s+ProxyCommand \S+ connect --agent ["']?([^\s"']+)`)

// earlierSSHNames returns the names in ~/.ssh/config that come from a release without sshNamesFile.
func earlierSSHNames() map[string]Address {
	owners := map[string]Address{}
	home, _ := os.UserHomeDir()
	config, _ := os.ReadFile(filepath.Join(home, ".ssh", "config")) // without the file, there are none
	for _, block := range slices.Backward(earlierSSHBlock().FindAllStringSubmatch(string(config), -1)) {
		if agent, err := ParseAddress(block[2]); err == nil {
			owners[block[1]] = agent
		}
	}
	return owners
}
