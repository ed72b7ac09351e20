// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import "github.com/curfew-proxy/curfew/agent/config"

// This file decides which services stop when this node has no majority. Package cluster counts the nodes.

// strictServices returns the keys of the services with "partition: strict".
func (r *runtimeConfig) strictServices() []string { return r.keysWithPartition(config.PartitionStrict) }

// strictByDefault returns the keys of the services that are strict in a cluster of three or more. It takes the cluster
// section that is in effect, because start_alone and serve_removed both ask this node to serve without the others.
func (r *runtimeConfig) strictByDefault(inEffect config.Cluster) []string {
	if inEffect.StartAlone || inEffect.ServeRemoved {
		return nil
	}
	return r.keysWithPartition("")
}

// onlyStrict reports whether all services are strict in a cluster of three or more.
func (r *runtimeConfig) onlyStrict(inEffect config.Cluster) bool {
	strict := len(r.strictServices()) + len(r.strictByDefault(inEffect))
	return strict > 0 && strict == len(r.Services)
}

func (r *runtimeConfig) keysWithPartition(value string) (keys []string) {
	for i := range r.Services {
		if s := &r.Services[i]; s.Partition == value {
			keys = append(keys, s.Key())
		}
	}
	return keys
}

// wouldSuspend reports whether a configuration has services that this node can't serve now, for lack of a majority.
func (p *proxyProcess) wouldSuspend(next *runtimeConfig) bool {
	if p.cluster == nil {
		return false
	}

	hasStrict := len(next.strictServices()) > 0
	hasStrictDefault := p.cluster.IsStrictByDefault() && len(next.strictByDefault(p.initial.Cluster)) > 0
	return (hasStrict || hasStrictDefault) && !p.cluster.Nodes().Majority
}
