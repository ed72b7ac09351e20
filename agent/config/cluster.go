// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"strings"
)

// maxNodeName is the maximum length of the name of a node in a cluster.
const maxNodeName = 64

func (d *document) checkCluster(c *Config) {
	k := c.Cluster
	if !k.Enabled() {
		if k.Advertise != "" || len(k.Seeds) > 0 || k.TokenFile != "" || k.WaitToJoin {
			d.wrongKey("cluster", "has no listen address, where the other nodes reach this one", "for example listen: 0.0.0.0:7946")
		}
		for i, s := range c.Services {
			if s.Partition == PartitionStrict {
				d.wrongKey(fmt.Sprintf("services[%d].partition", i), "strict has no effect without a cluster", "set cluster: {listen: ...}, or delete the line")
			}
		}
		return
	}
	if len(c.Name) > maxNodeName {
		d.wrong("name", fmt.Sprintf("has %d characters", len(c.Name)), fmt.Sprintf("nodes of a cluster have at most %d", maxNodeName))
	}
	d.checkHostPort("cluster.advertise", k.Advertise, "7946")
	for i, seed := range k.Seeds {
		key := fmt.Sprintf("cluster.seeds[%d]", i)
		if name, isSRV := strings.CutPrefix(seed, "srv:"); isSRV {
			service, rest, _ := strings.Cut(name, ".")
			if !strings.HasPrefix(service, "_") || !strings.HasPrefix(rest, "_") || !strings.Contains(rest, ".") || !isHostName(strings.ReplaceAll(name, "_", "x")) {
				d.wrong(key, fmt.Sprintf("%q is not the name of an SRV record", name), "for example srv:_curfew._udp.example.com")
			}
			continue
		}
		d.checkHostPort(key, seed, "7946")
	}
}
