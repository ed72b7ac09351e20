// SPDX-License-Identifier: Apache-2.0

package session

// WithTrustedEmail returns the identity for a provider whose addresses the operator trusts.
func (i Identity) WithTrustedEmail() Identity {
	i.EmailVouched = i.EmailVouched || i.EmailDoubted
	i.EmailDoubted = false
	i.EmailUnverified = false
	return i
}

// withEmailTrust returns the identity with EmailVouched and EmailDoubted from TableConfig.EmailTrust, if it has an
// address and neither. Earlier releases do not set them, and drop them from the sessions that they pass on.
func (t *Table) withEmailTrust(i *Identity) *Identity {
	if i.Email == "" || i.EmailVouched || i.EmailDoubted || t.cfg.EmailTrust == nil {
		return i
	}

	judged := *i
	judged.EmailVouched, judged.EmailDoubted = t.cfg.EmailTrust(i.Issuer)
	return &judged
}
