// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// KnownAgents returns the agents at which the user has ever signed in.
func KnownAgents(home string) (list []Address) {
	entries, _ := os.ReadDir(home) // without the directory, there are none
	for _, entry := range entries {
		store := &Store{home: home, dir: filepath.Join(home, entry.Name())}
		if k, err := store.loadAgent(); err == nil && !k.Address.IsZero() {
			list = append(list, k.Address)
		}
	}
	return list
}

// Label returns the address in a form that can be part of a host name: the host, and the port unless it is the default.
func (a Address) Label() string {
	label := strings.TrimSuffix(a.dirName(), "_"+DefaultPort)
	return strings.NewReplacer("_", "-", "+", "-").Replace(label)
}

// sshNamesFile maps the short names in the output of `curfew ssh-config` to their agents.
const sshNamesFile = "ssh-names.json"

// ClaimSSHNames gives this agent those of the names that no other known agent has, for good: ssh takes the first block
// that matches a name. It returns the agent of each name that was ever claimed.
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
	return owners, home.writeJSON(sshNamesFile, owners)
}

var earlierSSHBlock = regexp.MustCompile(`(?m)^Host (\S+)\s+ProxyCommand \S+ connect --agent ["']?([^\s"']+)`)

// earlierSSHNames returns the names in ~/.ssh/config that come from a release without sshNamesFile.
func earlierSSHNames() map[string]Address {
	owners := map[string]Address{}
	home, _ := os.UserHomeDir()
	config, _ := os.ReadFile(filepath.Join(home, ".ssh", "config")) // without the file, there are none
	for _, block := range slices.Backward(earlierSSHBlock.FindAllStringSubmatch(string(config), -1)) {
		if agent, err := ParseAddress(block[2]); err == nil {
			owners[block[1]] = agent
		}
	}
	return owners
}
