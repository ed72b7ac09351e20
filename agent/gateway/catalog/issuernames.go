// SPDX-License-Identifier: Apache-2.0

package catalog

import "slices"

// ProviderName returns the name of the provider with an issuer, or "". No two issuers get the same name.
func (c *Catalog) ProviderName(issuer string) string {
	return c.nameOf(issuer, func(o *Offer) []Provider { return o.Providers })
}

// MachineName is ProviderName for the issuers of machines' tokens.
func (c *Catalog) MachineName(issuer string) string {
	return c.nameOf(issuer, func(o *Offer) []Provider { return o.MachineIssuers })
}

// nameOf prefers this node's names. A node that only serves has none, and takes those on which the others agree.
func (c *Catalog) nameOf(issuer string, issuersOf func(*Offer) []Provider) string {
	isDisputed := func(name string) bool {
		return slices.ContainsFunc(c.members, func(m *Member) bool {
			return slices.ContainsFunc(issuersOf(m.Offer), func(p Provider) bool {
				return p.Name == name && p.Issuer != issuer
			})
		})
	}

	for _, m := range c.members {
		for _, p := range issuersOf(m.Offer) {
			if p.Issuer == issuer && label().MatchString(p.Name) && (m == c.Self() || !isDisputed(p.Name)) {
				return p.Name
			}
		}
	}
	return ""
}
