// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"strings"
)

// maxNodeName is the maximum length of the name of a node in a cluster.
const maxNodeName = 64

// minClusterSecret is the minimum length of a cluster's secret. Each client can test guesses against the root.
const minClusterSecret = 32

// Variables with the defaults of name and of the host in cluster.advertise, for nodes that share one file.
const (
	nameEnv    = "CURFEW_NODE_NAME"
	addressEnv = "CURFEW_NODE_ADDRESS"
)

func (d *document) checkCluster(c *Config) {
	k := c.Cluster
	if !k.Enabled() {
		if k.Advertise != "" || len(k.Seeds) > 0 || k.TokenFile != "" || k.SecretFile != "" || k.Size != 0 {
			d.wrongKey("cluster", "has no listen address for other nodes to connect to", "for example, "+
				"listen: 0.0.0.0:7946")
		}
		for i, s := range c.Services {
			if s.Partition == PartitionStrict {
				d.wrongKey(fmt.Sprintf("services[%d].partition", i), "strict has no effect without a cluster", "set cluster: {listen: ...}, or delete the line")
			}
		}
		return
	}
	if len(c.Name) > maxNodeName {
		d.wrong("name", fmt.Sprintf("has %d characters", len(c.Name)), fmt.Sprintf("node names in a cluster can "+
			"have at most %d", maxNodeName))
	}
	d.checkFormation(k)
	d.checkHostPort("cluster.advertise", k.Advertise, "7946")
	for i, seed := range k.Seeds {
		key := fmt.Sprintf("cluster.seeds[%d]", i)
		if name, isSRV := strings.CutPrefix(seed, "srv:"); isSRV {
			service, rest, _ := strings.Cut(name, ".")
			if !strings.HasPrefix(service, "_") || !strings.HasPrefix(rest, "_") || !strings.Contains(rest, ".") || !isHostName(strings.ReplaceAll(name, "_", "x")) {
				d.wrong(key, fmt.Sprintf("%q is not a valid SRV record name", name), "for example, "+
					"srv:_curfew._udp.example.com")
			}
			continue
		}
		d.checkHostPort(key, seed, "7946")
	}
}

// checkFormation checks the keys of a cluster that forms by a secret.
func (d *document) checkFormation(k Cluster) {
	const key = "cluster.secret_file"
	switch {
	case k.SecretFile == "" && k.Size != 0:
		d.wrongKey("cluster.size", "has no effect without secret_file", "set secret_file, or delete the line")
	case k.SecretFile == "":
	case k.Size < 2:
		d.wrongKey(key, "requires a size of at least 2", "set size to the number of nodes that share this secret")
	case len(k.Seeds) == 0:
		d.wrongKey(key, "requires seeds to find the other nodes", "for example, seeds: [gateways.example.com:7946]")
	}
}

func (d *document) checkClusterSecret(key, path string, content []byte) {
	if words := strings.Fields(string(content)); len(words) != 1 || len(words[0]) < minClusterSecret {
		d.wrong(key, fmt.Sprintf("%s must contain a single word of at least %d random characters", path, minClusterSecret),
			"generate one with: openssl rand -hex 32")
	}
}
