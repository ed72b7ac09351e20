// SPDX-License-Identifier: Apache-2.0

package pki

import "crypto/x509"

// IsFounder reports whether this node has its root neither from a token nor from a reset.
func (i *Identity) IsFounder() bool {
	s := i.load()
	return s.Token == "" && s.RootKey.PrivateKey != nil && !replacesRoot(s.Root.Certificate)
}

// IsOfSecondCluster reports whether a chain claims a root that is not this node's, and does not come from a reset.
// It verifies nothing.
func (i *Identity) IsOfSecondCluster(chain []*x509.Certificate) bool {
	return len(chain) == 2 && hashOf(chain[1]) != i.Cluster() && !replacesRoot(chain[1])
}

// replacesRoot reads the note of newRoot.
func replacesRoot(root *x509.Certificate) bool { return len(root.Subject.OrganizationalUnit) > 0 }
