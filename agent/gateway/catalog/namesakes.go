// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Members can come to share a name: by a rename, or by a join while the other one is off. With the same addresses they
// are one host that was set up again. Otherwise a name such as ssh.db1 leads to none of them. It does not count which
// of them run, because the name would then change its host with each stop and each partition.

// add lists a member, unless an earlier one has its name.
func (c *Catalog) add(m *Member) {
	name := strings.ToLower(m.Name)
	earlier := c.namesakes[name]
	if earlier == nil {
		c.members = append(c.members, m)
	}
	if !slices.ContainsFunc(earlier, m.sameHost) {
		c.namesakes[name] = append(earlier, m)
	}
}

func (m *Member) sameHost(other *Member) bool {
	return strings.EqualFold(m.Address, other.Address) && strings.EqualFold(m.Direct, other.Direct)
}

// SharedNames reports the names that several hosts have.
func (c *Catalog) SharedNames() (list []api.Problem) {
	for _, name := range slices.Sorted(maps.Keys(c.namesakes)) {
		if len(c.namesakes[name]) == 1 || len(list) == maxDrift {
			continue
		}
		var hosts []string
		for _, m := range c.namesakes[name] {
			hosts = append(hosts, fmt.Sprintf("%.8s at %s", m.ID, m.Direct))
		}
		list = append(list, api.Problem{About: "names",
			Text: fmt.Sprintf("multiple hosts are named %s (%s), so their local services are unavailable to users",
				name, listing.FirstFew(hosts, ", ")),
			Hint: "give each host a unique name in its configuration and restart it; if a host is gone, " +
				"remove it with: curfew cluster remove ID"})
	}
	return list
}
