// SPDX-License-Identifier: Apache-2.0

package catalog

import "github.com/curfew-proxy/curfew/agent/cluster/roster"

// IsDraining reports whether a node was taken out of service or is shutting down.
func (c *Catalog) IsDraining(id roster.ID) bool {
	m := c.byID[string(id)]
	return m != nil && m.Offer != nil && m.Draining
}
