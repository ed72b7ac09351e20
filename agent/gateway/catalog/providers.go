// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
)

// Gateways returns the members at which people can sign in. Those with this node's url are first, and reachable ones
// come before others.
func (c *Catalog) Gateways() []api.CatalogNode {
	var sameURL, others []api.CatalogNode
	for _, m := range c.members {
		switch {
		case len(m.Providers) == 0:
		case strings.EqualFold(m.Address, c.Self().Address):
			sameURL = append(sameURL, m.describe())
		default:
			others = append(others, m.describe())
		}
	}
	return append(sameURL, others...)
}

// Revalidation returns the settings for a session: those of the node where it began, whose ID is origin. If they are
// unknown, the most patient ones of any member count.
func (c *Catalog) Revalidation(origin, issuer string) openid.Revalidation {
	if m := c.byID[origin]; m != nil && m.Offer != nil {
		if own, found := mostPatient(issuer, m); found {
			return own
		}
	}
	most, _ := mostPatient(issuer, c.members...)
	return most
}

func mostPatient(issuer string, members ...*Member) (most openid.Revalidation, found bool) {
	for _, m := range members {
		for _, p := range m.Providers {
			if p.Issuer != issuer {
				continue
			}
			found = true
			r := p.revalidation()
			if cmp.Or(cmp.Compare(r.Timeout(), most.Timeout()), cmp.Compare(r.Every, most.Every)) > 0 {
				most = r
			}
		}
	}
	return most, found
}

func (p Provider) revalidation() openid.Revalidation {
	return openid.Revalidation{Every: p.Every.Duration(), Grace: p.Grace.Duration()}
}

// Timeout implements revocation.Providers.
func (c *Catalog) Timeout(origin, issuer string) time.Duration {
	return c.Revalidation(origin, issuer).Timeout()
}

// Timeouts implements revocation.Providers.
func (c *Catalog) Timeouts() (list []time.Duration) {
	for _, m := range c.members {
		for _, p := range m.Providers {
			list = append(list, p.revalidation().Timeout())
		}
	}
	return list
}

// Retired implements revocation.Providers. A member without an offer may have any provider.
func (c *Catalog) Retired(origin, issuer string) bool {
	if c.byID[origin] != nil {
		return false
	}
	for _, m := range c.byID {
		if m.Offer == nil || slices.ContainsFunc(m.Providers, func(p Provider) bool { return p.Issuer == issuer }) {
			return false
		}
	}
	return true
}
