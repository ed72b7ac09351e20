// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Deputies implements cluster.SignIns. Members with this node's url are the best, because users reach that one.
func (c *Catalog) Deputies() []string {
	var sameURL, others, nearlyFull []string
	for _, m := range c.members[1:] {
		switch {
		case !m.Reachable || m.Draining || !m.hasSignInsOf(c.Self().Offer):
		case slices.ContainsFunc(m.Health.Problems, func(p api.Problem) bool { return p.About == api.AboutDisk }):
			nearlyFull = append(nearlyFull, m.ID)
		case strings.EqualFold(m.Address, c.Self().Address):
			sameURL = append(sameURL, m.ID)
		default:
			others = append(others, m.ID)
		}
	}
	return slices.Concat(sameURL, others, nearlyFull)
}

func (o *Offer) hasSignInsOf(other *Offer) bool {
	same := func(a, b Provider) bool { return a.Name == b.Name && a.Issuer == b.Issuer }
	return o.signsIn() && slices.EqualFunc(o.Providers, other.Providers, same) && slices.Equal(o.Machines, other.Machines)
}
