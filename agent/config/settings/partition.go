// SPDX-License-Identifier: Apache-2.0

//go:build linux

package settings

import (
	"time"

	"github.com/curfew-proxy/curfew/agent/config"
)

// This file decides which services stop when this node has no majority. Package cluster counts the nodes.

// StrictAfter implements cluster.Partition, as the following methods do.
func (l *Live) StrictAfter() time.Duration { return l.Load().Cluster.StrictAfter }

// StrictKeys returns the keys of the services with "partition: strict".
func (l *Live) StrictKeys() []string { return l.Load().keysWithPartition(config.PartitionStrict) }

// DefaultKeys returns the keys of the services that are strict in a cluster of three or more.
func (l *Live) DefaultKeys() []string { return l.defaultKeys(l.Load()) }

// OnlyStrict reports whether all services are strict in a cluster of three or more.
func (l *Live) OnlyStrict() bool {
	now := l.Load()
	strict := len(now.keysWithPartition(config.PartitionStrict)) + len(l.defaultKeys(now))
	return strict > 0 && strict == len(now.Services)
}

// HasStrict reports whether other settings have a strict service. ByDefault says whether the cluster has three or more.
func (l *Live) HasStrict(next *Proxy, byDefault bool) bool {
	return len(next.keysWithPartition(config.PartitionStrict)) > 0 || byDefault && len(l.defaultKeys(next)) > 0
}

// defaultKeys uses the cluster section that is in effect. Both of these keys ask this node to serve without the others.
func (l *Live) defaultKeys(r *Proxy) []string {
	if l.Initial.Cluster.StartAlone || l.Initial.Cluster.ServeRemoved {
		return nil
	}
	return r.keysWithPartition("")
}

func (r *Proxy) keysWithPartition(value string) (keys []string) {
	for i := range r.Services {
		if s := &r.Services[i]; s.Partition == value {
			keys = append(keys, s.Key())
		}
	}
	return keys
}
