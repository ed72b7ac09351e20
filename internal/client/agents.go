// SPDX-License-Identifier: Apache-2.0

package client

import (
	"os"
	"path/filepath"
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
