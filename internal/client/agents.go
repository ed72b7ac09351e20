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

// OnlyCluster returns an agent of the one cluster in which the user has ever signed in. A standalone agent counts as a
// cluster. The result is zero if there is none, or more than one, whether or not their sessions have ended.
func OnlyCluster(home string) Address {
	known := KnownAgents(home)
	if len(known) == 0 {
		return Address{}
	}

	clusterOf := func(a Address) string { return OpenStore(home, a).loadCluster().Cluster }
	cluster := clusterOf(known[0])
	for _, other := range known[1:] {
		if cluster == "" || clusterOf(other) != cluster {
			return Address{}
		}
	}

	// A cluster can be known by several addresses, and the one of the last sign-in has the session.
	current, _ := CurrentAgent(home) // zero if no sign-in has succeeded
	return current
}

// Label returns the address in a form that can be part of a host name: the host, and the port unless it is the default.
func (a Address) Label() string {
	label := strings.TrimSuffix(a.dirName(), "_"+DefaultPort)
	return strings.NewReplacer("_", "-", "+", "-").Replace(label)
}
