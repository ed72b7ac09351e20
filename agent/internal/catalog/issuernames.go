// SPDX-License-Identifier: Apache-2.0

package catalog

// ProviderName returns the name of the provider with an issuer, or "". No two issuers get the same name.
func (c *Catalog) ProviderName(issuer string) string {
	return c.nameOf(issuer, func(o *Offer) []Provider { return o.Providers })
}

// MachineName is ProviderName for the issuers of machines' tokens.
func (c *Catalog) MachineName(issuer string) string {
	return c.nameOf(issuer, func(o *Offer) []Provider { return o.MachineIssuers })
}

// nameOf prefers this node's names. A node that only serves has none, and takes those of the others.
func (c *Catalog) nameOf(issuer string, issuersOf func(*Offer) []Provider) string {
	taken := map[string]bool{}
	for _, m := range c.members {
		for _, p := range issuersOf(m.Offer) {
			if p.Issuer == issuer && !taken[p.Name] && label().MatchString(p.Name) {
				return p.Name
			}
			taken[p.Name] = true
		}
	}
	return ""
}
