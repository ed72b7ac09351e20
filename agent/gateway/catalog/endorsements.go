// SPDX-License-Identifier: Apache-2.0

package catalog

import "slices"

// Endorsements returns Offer.Endorsement of the other members, unchecked.
func (c *Catalog) Endorsements() (list []string) {
	for _, m := range c.members[1:] {
		if m.Endorsement != "" {
			list = append(list, m.Endorsement)
		}
	}
	return list
}

// AnchorsDiffer reports whether users can sign in at a member that they cannot trust in the same way as this node.
func (c *Catalog) AnchorsDiffer() bool {
	self := c.Self()
	if !slices.ContainsFunc(c.members, func(m *Member) bool { return m.signsIn() }) {
		return true // the gateway that users know may be lost
	}

	return slices.ContainsFunc(c.members, func(m *Member) bool {
		return m.signsIn() && m.Anchor != self.Anchor && m.Fingerprint != self.Fingerprint
	})
}
