// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"slices"

	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
)

// OtherReplicas returns the other members that serve a service of this node. The name is that of its connections: NAME,
// or NAME.CONNECTOR.
func (c *Catalog) OtherReplicas(service string) (ids []roster.ID) {
	if servicename.Host(service) != "" { // a connector can reach each member with the service at any time
		isService := func(s Service) bool { return s.Name == servicename.Plain(service) }
		for _, m := range c.members[1:] {
			if slices.ContainsFunc(m.ForConnectors, isService) {
				ids = append(ids, roster.ID(m.ID))
			}
		}
		return ids
	}

	for _, e := range c.entries {
		if first := e.replicas[0]; first.member != c.Self() || first.connector != nil || first.Name != service {
			continue
		}
		for _, r := range e.replicas[1:] {
			ids = append(ids, roster.ID(r.member.ID))
		}
	}
	return ids
}
